-- Returns the position at which a claim's window starts, by skipping some of a topic's due messages
-- (lookahead.rs).
--   ?1 topic
--   ?2 and ?3 the due time and ID to count from
--   ?4 number of messages to skip
with clock (now) as materialized (select {now})
select cast(o.available_at * 1000 as integer), o.id
from {table} as o
where o.topic = ?1
    and o.state in ('pending', 'processing')
    and (o.available_at, o.id) >= (?2, ?3)
    and o.available_at <= (select now from clock)
order by o.available_at {direction}, o.id {direction}
limit 1 offset ?4
