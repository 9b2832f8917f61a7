-- Inserts the follow-ups of messages whose lease is still held.
--   $1 IDs of the handled messages
--   $2 their lease IDs
--   $3 topics
--   $4 keys
--   $5 payloads
--   $6 headers
--   $7 delays in milliseconds
-- The lock keeps the lease until the settle that follows.
with causes as materialized (
    select {m.tenant}m.id, m.lease_id
    from {table} as m
    where m.id = any ($1::uuid[])
        and m.state || '' = 'processing'
    for no key update
)
insert into {table} ({tenant_and_seq}id, topic, key, payload, headers, available_at)
select
    {draft_tenant_and_seq}{new_id}(), n.topic, {draft_key}, n.payload::json, n.headers::jsonb,
    now() + n.delay_ms * interval '1 millisecond'
from unnest($1::uuid[], $2::uuid[], $3::text[], $4::text[], $5::text[], $6::text[], $7::bigint[])
    with ordinality as n (id, lease_id, topic, key, payload, headers, delay_ms, place)
join causes as c on c.id = n.id and c.lease_id = n.lease_id
order by n.place
