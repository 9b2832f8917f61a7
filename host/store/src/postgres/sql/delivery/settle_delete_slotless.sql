-- Like settle_update_slotless.sql, for delivered messages that are deleted.
--   $1 IDs
--   $2 lease IDs
--   $3 the topics of those that have a key
delete from {table} as m
using unnest($1::uuid[], $2::uuid[]) as s (id, lease_id)
where m.id = any ($1::uuid[])
    and m.id = s.id
    and m.lease_id = s.lease_id
    and m.state || '' = 'processing'
    and (select 1 from {keys} as k where k.topic = any ($3::text[]) limit 1) is null
returning s.id, s.lease_id
