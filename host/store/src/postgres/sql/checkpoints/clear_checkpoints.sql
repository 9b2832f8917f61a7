-- Removes the checkpoints of messages whose lease is still held: $1 IDs, $2 lease IDs.
update {table} as m
set checkpoint = null
from unnest($1::uuid[], $2::uuid[]) as held (id, lease_id)
where m.id = any ($1::uuid[])
    and m.id = held.id
    and m.lease_id = held.lease_id
    and m.state || '' = 'processing'
