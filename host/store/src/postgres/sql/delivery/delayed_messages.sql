-- A page of a topic's pending messages that are not due yet.
--   $1 topic
--   $2 and $3 the due time in microseconds and the ID to start after
--   $4 maximum milliseconds until they are due
--   $5 maximum number of messages
--   $6 a pattern for their reason
-- It reads at most 2,500 rows, because millions may have been published with a delay. It always
-- returns the last of those, as the start of the next page.
select
    w.id::text as id,
    (extract(epoch from w.available_at::timestamptz) * 1000000)::bigint as due_us,
    case when jsonb_typeof(w.history -> -1) = 'object' then ((w.history -> -1) - 'exchanges')::text end as last_entry,
    (extract(epoch from now()) * 1000)::bigint as now_ms,
    w.is_wanted,
    w.number = 2500 as is_at_bound
from (
    select
        o.id,
        o.available_at,
        o.history,
        (o.state = 'pending' and o.reason like $6) is true as is_wanted,
        row_number() over (order by o.available_at, o.id) as number
    from only {table} as o
    where o.topic = $1
        and o.state in ('pending', 'processing')
        and (o.available_at, o.id) > (greatest(now(), timestamptz 'epoch' + $2 * interval '1 microsecond'), $3)
        and o.available_at <= now() + $4 * interval '1 millisecond'
    order by o.available_at, o.id
    limit 2500
) as w
where w.is_wanted or w.number = 2500
order by w.available_at, w.id
limit $5
