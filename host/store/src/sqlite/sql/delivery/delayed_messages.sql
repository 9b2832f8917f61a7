-- A page of a topic's pending messages that are not due yet.
--   ?1 topic
--   ?2 and ?3 the due time in microseconds and the ID to start after
--   ?4 maximum milliseconds until they are due
--   ?5 maximum number of messages
--   ?6 a pattern for their reason
-- It reads at most 2,500 rows, because millions may have been published with a delay. It always
-- returns the last of those, as the start of the next page.
with clock (now) as materialized (select {now}),
soonest as (
    select o.id, o.available_at, (o.state = 'pending' and o.reason like ?6) is true as is_wanted
    from {table} as o
    where o.topic = ?1
        and o.state in ('pending', 'processing')
        and o.available_at between max((select now from clock) + 1, ?2 / 1000) and (select now from clock) + ?4
        and (o.available_at > ?2 / 1000 or o.id > ?3)
    order by o.available_at, o.id
    limit 2500
)
select
    w.id,
    cast(w.available_at * 1000 as integer) as due_us,
    (select json_remove(m.history -> '$[#-1]', '$.exchanges') from {table} as m where m.id = w.id and json_valid(m.history)) as last_entry,
    (select now from clock) as now_ms,
    w.is_wanted,
    w.number = 2500 as is_at_bound
from (select *, row_number() over (order by available_at, id) as number from soonest) as w
where w.is_wanted or w.number = 2500
order by w.number
limit ?5
