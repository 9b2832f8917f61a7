-- Copies messages whose lease is still held: $1 ids, $2 lease ids, $3 topics of the copies, $4 the header that names the
-- original. The lock keeps the lease until the settle that follows.
with originals as materialized (
    select m.id, m.lease_id, m.key, m.payload, m.headers, m.created_at, m.expires_at
    from {table} as m
    where m.id = any ($1::uuid[])
        and m.state || '' = 'processing'
    for no key update
)
insert into {table} (id, topic, key, payload, headers, available_at, created_at, expires_at)
select
    {new_id}(), n.topic, o.key, o.payload, coalesce(o.headers, '{}') || jsonb_build_object($4::text, o.id),
    now(), o.created_at, o.expires_at
from unnest($1::uuid[], $2::uuid[], $3::text[]) with ordinality as n (id, lease_id, topic, place)
join originals as o on o.id = n.id and o.lease_id = n.lease_id
order by n.place
