-- Deletes delivered messages that have no key and whose lease is still held, and returns those
-- leases.
--   $1 IDs
--   $2 lease IDs
-- settle_delete.sql would take a third longer, because it handles keys.
delete from {table} as m
using unnest($1::uuid[], $2::uuid[]) as s (id, lease_id)
where m.id = any ($1::uuid[])
    and m.id = s.id
    and m.lease_id = s.lease_id
    and m.state || '' = 'processing'
    and m.key is null
returning s.id, s.lease_id
