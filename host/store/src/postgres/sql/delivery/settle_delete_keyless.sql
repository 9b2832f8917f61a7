-- Deletes delivered messages without a key whose lease is still held and returns them: $1 ids, $2 lease ids.
-- settle_delete.sql would take a third longer, for keys that this batch does not have.
delete from {table} as m
using unnest($1::uuid[], $2::uuid[]) as s (id, lease_id)
where m.id = any ($1::uuid[])
    and m.id = s.id
    and m.lease_id = s.lease_id
    and m.state || '' = 'processing'
    and m.key is null
returning s.id, s.lease_id
