-- Frees dead rows for reuse. It skips a table that is already being vacuumed, and uses no parallel
-- workers. It leaves the empty end of the file to autovacuum, because truncating it takes a lock
-- that claims would wait for.
vacuum (skip_locked, parallel 0, truncate false) {table}, {keys}
