-- Returns at most ?1 cancellations whose message is not in flight, each with what happened to the
-- message. cancellations.rs explains their kinds. One of the kind `deleted` joins no message. One
-- of the kind `spared` is left out until its message has had its first attempt.
select
    c.topic,
    c.key,
    (m.state <> 'delivered') is true,
    case when m.state = 'delivered' then cast(m.delivered_at as integer) end,
    case when json_valid(m.history) then m.history ->> '$[#-1].digest' end is not null
from {control} as c
left join {table} as m on m.id = case when c.key not like '% deleted' then substr(c.key, 1, 36) end
where {is_cancellation}
    and (c.key like '% spared' and m.attempts = 0 and m.state in ('pending', 'held')) is not true
    and (m.state = 'processing' and m.available_at > {now}) is not true
limit ?1
