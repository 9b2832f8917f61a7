-- Writes the checkpoint of a message whose lease is still held.
--   $1 ID
--   $2 lease ID
--   $3 checkpoint
-- PostgreSQL has its own version.
update {table}
set checkpoint = {$3}
where id = {$1}
    and lease_id = {$2}
    and state = 'processing'
