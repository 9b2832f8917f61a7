-- Copies messages for a replay: $1 the copies as JSON.
-- Each original is looked up separately, whatever the planner estimates.
insert into {table} ({tenant_and_seq}id, topic, key, payload, headers, available_at, created_at, expires_at)
select
    {replayed_tenant_and_seq}(n.copy ->> 'id')::uuid,
    n.copy ->> 'topic',
    coalesce(n.copy ->> 'key', o.key),
    o.payload,
    coalesce(o.headers, '{}') || (n.copy -> 'headers'),
    now() + (n.copy ->> 'after_ms')::bigint * interval '1 millisecond',
    o.created_at,
    case when o.expires_at > now() then o.expires_at end
from jsonb_array_elements($1::text::jsonb) with ordinality as n (copy, place)
cross join lateral (
    select {m.tenant}m.key, m.payload, m.headers, m.created_at, m.expires_at
    from {table} as m
    where m.id = (n.copy ->> 'original')::uuid
    limit 1
) as o
order by n.place
on conflict do nothing
