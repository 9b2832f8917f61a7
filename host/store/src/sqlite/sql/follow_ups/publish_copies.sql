-- Inserts the fan-out copies of messages whose lease is still held.
--   ?1 the copies as JSON, each with the headers to add
-- A copy is skipped if an earlier one still has its dedup key. This runs after free_dedup_keys.sql.
insert into {table} (topic, key, payload, headers, dedup_key, created_at, expires_at)
select
    n.value ->> 'topic',
    coalesce(n.value ->> 'key', m.key),
    m.payload,
    json_patch(m.headers, n.value -> 'headers'),
    (n.value ->> 'dedup_scope') || m.dedup_key,
    m.created_at,
    m.expires_at
from json_each(?1) as n
cross join {table} as m
where m.id = n.value ->> 'id'
    and m.lease_id = n.value ->> 'lease_id'
    and m.state = 'processing'
order by n.key
on conflict (dedup_key, topic) where dedup_key is not null do nothing
