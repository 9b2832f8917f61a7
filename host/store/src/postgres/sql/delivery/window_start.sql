-- Returns the position at which a claim's window starts, by skipping some of a topic's due messages
-- (lookahead.rs).
--   $1 topic
--   $2 and $3 the due time and ID to count from
--   $4 number of messages to skip
select (extract(epoch from greatest(o.available_at, 'epoch')) * 1000000)::bigint, o.id
from (select $2::bigint as due_us, $3::uuid as id) as lane
cross join only {table} as o
where o.topic = $1
    and o.state in ('pending', 'processing')
    and (o.available_at, o.id) >= ({lane_start}, lane.id)
    and o.available_at <= now()
order by o.available_at {direction}, o.id {direction}
offset $4
limit 1
