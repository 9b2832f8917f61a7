-- The last entry of the history of message m. MariaDB 10.6 has no path for it.
cast(json_extract(m.history, concat('$[', greatest(json_length(m.history), 1) - 1, ']')) as char)
