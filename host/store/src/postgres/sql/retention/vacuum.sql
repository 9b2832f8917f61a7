-- Frees dead rows for reuse. The vacuum skips a table that is being vacuumed, uses no parallel workers, and leaves the
-- empty end of the file to autovacuum: cutting it off takes a lock that claims would wait for.
vacuum (skip_locked, parallel 0, truncate false) {table}, {keys}
