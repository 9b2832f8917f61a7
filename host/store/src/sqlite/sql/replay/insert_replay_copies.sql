-- Copies messages for a replay: ?1 the copies as JSON.
with clock (now) as materialized (select {now})
insert into {table} (id, topic, key, payload, headers, available_at, created_at, expires_at)
select
    n.value ->> 'id',
    n.value ->> 'topic',
    coalesce(n.value ->> 'key', m.key),
    m.payload,
    json_patch(m.headers, n.value -> 'headers'),
    (select now from clock) + (n.value ->> 'after_ms'),
    m.created_at,
    case when m.expires_at > (select now from clock) then m.expires_at end
from json_each(?1) as n
cross join {table} as m
where m.id = n.value ->> 'original'
order by n.key
on conflict (id) do nothing
