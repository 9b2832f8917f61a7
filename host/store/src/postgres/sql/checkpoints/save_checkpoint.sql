-- Writes the checkpoint of a message whose lease is still held.
--   $1 ID
--   $2 lease ID
--   $3 checkpoint
update {table}
set checkpoint = $3
where id = $1
    and lease_id = $2
    and state || '' = 'processing'
