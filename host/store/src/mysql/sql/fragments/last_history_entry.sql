-- The last entry of the history of message m, without its record. MariaDB 10.6 has no path for it.
cast(json_remove(json_extract(m.history, concat('$[', greatest(json_length(m.history), 1) - 1, ']')), '$.exchanges') as char)
