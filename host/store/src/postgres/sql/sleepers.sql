-- A page of a topic's pending messages that have failed and are not due yet: $1 topic, $2 due time in microseconds and
-- $3 id after which it starts, $4 most milliseconds until they are due, $5 most messages.
select
    o.id::text as id,
    (extract(epoch from o.available_at::timestamptz) * 1000000)::bigint as due_us,
    (o.history -> -1)::text as last_entry,
    (extract(epoch from now()) * 1000)::bigint as now_ms
from only {table} as o
where o.topic = $1
    and o.state in ('pending', 'processing')
    and (o.available_at, o.id) > (greatest(now(), timestamptz 'epoch' + $2 * interval '1 microsecond'), $3)
    and o.available_at <= now() + $4 * interval '1 millisecond'
    and o.state || '' = 'pending'
    and o.reason is not null
order by o.available_at, o.id
limit $5
