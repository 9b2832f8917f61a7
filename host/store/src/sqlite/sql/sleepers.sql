-- A page of a topic's pending messages that have failed and are not due yet: ?1 topic, ?2 due time in microseconds and
-- ?3 id after which it starts, ?4 most milliseconds until they are due, ?5 most messages.
with clock (now) as materialized (select {now})
select
    o.id,
    cast(o.available_at * 1000 as integer) as due_us,
    case when json_valid(o.history) then o.history -> '$[#-1]' end as last_entry,
    (select now from clock) as now_ms
from {table} as o
where o.topic = ?1
    and o.state in ('pending', 'processing')
    and o.available_at between max((select now from clock) + 1, ?2 / 1000) and (select now from clock) + ?4
    and (o.available_at > ?2 / 1000 or o.id > ?3)
    and +o.state = 'pending'
    and o.reason is not null
order by o.available_at, o.id
limit ?5
