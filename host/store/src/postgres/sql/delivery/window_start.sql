-- The position of the due message of topic $1 that follows $4 others, among those from position $2 and $3 on.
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
