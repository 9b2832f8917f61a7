-- The position of the due message of topic ?1 that follows ?4 others, among those from position ?2 and ?3 on.
with clock (now) as materialized (select {now})
select cast(o.available_at * 1000 as integer), o.id
from {table} as o
where o.topic = ?1
    and o.state in ('pending', 'processing')
    and (o.available_at, o.id) >= (?2, ?3)
    and o.available_at <= (select now from clock)
order by o.available_at {direction}, o.id {direction}
limit 1 offset ?4
