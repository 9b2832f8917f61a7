-- The facts that decide whether an action applies to a message: ?1 IDs as JSON.
with clock (now) as materialized (select {now})
select
    m.id,
    m.state,
    m.reason,
    m.attempts,
    cast(m.dead_at as integer) as dead_at_ms,
    m.available_at <= (select now from clock) as is_due,
    (m.expires_at <= (select now from clock)) is true as is_expired,
    exists (select 1 from {keys} as k where k.topic = m.topic and k.key = m.key and k.head = m.id) as is_head,
    m.key is not null and m.available_at <= (select now from clock) + 1000 as may_become_head
from {table} as m
where m.id in (select value from json_each(?1))
order by m.id
