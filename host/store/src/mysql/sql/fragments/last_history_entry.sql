-- The last entry of the history of message m, without its recorded requests. MariaDB 10.6 has no
-- JSON path for the last element of an array.
cast(json_remove(json_extract(m.history, concat('$[', greatest(json_length(m.history), 1) - 1, ']')), '$.exchanges') as char)
