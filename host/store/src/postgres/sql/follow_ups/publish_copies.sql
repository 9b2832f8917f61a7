-- Inserts the fan-out copies of messages whose lease is still held.
--   $1 IDs
--   $2 lease IDs
--   $3 topics of the copies
--   $4 their keys (null keeps the original's)
--   $5 headers to add
--   $6 prefixes of their dedup keys
-- The lock keeps the lease until the settle that follows. A copy is skipped if an earlier one with
-- its dedup key still waits. An earlier one that has finished, expired or been cancelled loses the
-- dedup key instead.
with originals as materialized (
    select {m.tenant}m.id, m.lease_id, m.key, m.payload, m.headers, m.dedup_key, m.created_at, m.expires_at, m.tableoid as table_oid
    from {table} as m
    where m.id = any ($1::uuid[])
        and m.state || '' = 'processing'
    for no key update
),
-- A copy's dedup key is a digest that covers its topic: in an adopted table, the column may be
-- unique by itself, and short. If it is too short for the digest (`atttypmod` is its length plus
-- 4), copies get no dedup key.
copies as materialized (
    select
        n.id,
        n.topic,
        n.key,
        n.headers,
        n.place,
        case when o.dedup_key is not null and (
            select a.atttypmod not between 0 and 35
            from pg_catalog.pg_attribute as a
            where a.attrelid = o.table_oid and a.attname = 'dedup_key'
        ) then left(encode(sha256(convert_to(n.topic || chr(10) || n.dedup_scope || {original_dedup_key}, getdatabaseencoding())), 'hex'), 32)
        end as dedup_key
    from unnest($1::uuid[], $2::uuid[], $3::text[], $4::text[], $5::text[], $6::text[])
        with ordinality as n (id, lease_id, topic, key, headers, dedup_scope, place)
    join originals as o on o.id = n.id and o.lease_id = n.lease_id
),
earlier as materialized (
    select c.place, e.id, e.has_ended
    from copies as c
    cross join lateral (
        select o.id, (o.state in ('delivered', 'dead') or o.expires_at <= now() or not {not_cancelled}) is true as has_ended
        from {table} as o
        where o.dedup_key = c.dedup_key
            and o.topic = c.topic
        limit 1
    ) as e
    where c.dedup_key is not null
),
freed as (
    update {table} as m
    set dedup_key = null
    where m.id = any (array(select earlier.id from earlier where earlier.has_ended))
    returning m.id
)
insert into {table} ({tenant_and_seq}id, topic, key, payload, headers, dedup_key, available_at, created_at, expires_at)
select
    {copy_tenant_and_seq}{new_id}(), c.topic, coalesce(c.key, o.key), o.payload, coalesce(o.headers, '{}') || c.headers::jsonb, c.dedup_key,
    now(), o.created_at, o.expires_at
from copies as c
join originals as o on o.id = c.id
where c.place <> all (array(select earlier.place from earlier where not earlier.has_ended))
    -- Always true. It makes the update run before the insert.
    and (select count(*) from freed) >= 0
order by c.place
