-- Returns at most $1 cancellations whose message is not in flight, each with what happened to the
-- message. cancellations.rs explains their kinds. One of the kind `deleted` joins no message. One
-- of the kind `spared` is left out until its message has had its first attempt.
select
    c.topic,
    c.key,
    (m.state <> 'delivered') is true,
    case when m.state = 'delivered' and isfinite(m.delivered_at) then (extract(epoch from m.delivered_at) * 1000)::bigint end,
    m.digest is not null
from {control} as c
left join lateral (
    select l.state, l.available_at, l.attempts, l.delivered_at, l.history -> -1 ->> 'digest' as digest
    from {table} as l
    where l.id = case when c.key ~ '^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}' and c.key not like '% deleted' then left(c.key, 36)::uuid end
    limit 1
) as m on true
where {is_cancellation}
    and (c.key like '% spared' and m.attempts = 0 and m.state in ('pending', 'held')) is not true
    and (m.state = 'processing' and m.available_at > now()) is not true
limit $1
