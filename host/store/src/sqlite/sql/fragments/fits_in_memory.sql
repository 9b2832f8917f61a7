-- Whether this machine can update a message. SQLite loads the whole row for that, whichever columns
-- change, while octet_length reads only its size.
octet_length(payload) + octet_length(headers) <= {row_bytes_max}
