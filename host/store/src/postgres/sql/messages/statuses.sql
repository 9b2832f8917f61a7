-- The facts that decide whether an action applies to a message: $1 IDs.
select
    m.id::text,
    coalesce(m.state::text, '') as state,
    m.reason,
    coalesce(m.attempts, 0)::bigint as attempts,
    case when isfinite(m.dead_at) then (extract(epoch from m.dead_at) * 1000)::bigint end as dead_at_ms,
    (m.available_at <= now()) is true as is_due,
    (m.expires_at <= now()) is true as is_expired,
    (m.key is not null and m.id = (select k.head from {keys} as k where k.topic = m.topic and k.key = m.key)) is true as is_head,
    (m.key is not null and m.available_at <= now() + interval '1 second') is true as may_become_head
from {table} as m
where m.id = any ($1::uuid[])
order by m.id
