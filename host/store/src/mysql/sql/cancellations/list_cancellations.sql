-- Returns at most ?1 cancellations whose message is not in flight, each with what happened to the
-- message. cancellations.rs explains their kinds. One of the kind `deleted` joins no message. One
-- of the kind `spared` is left out until its message has had its first attempt.
select
    c.topic,
    c.`key`,
    (m.state <> 'delivered') is true,
    if(m.state = 'delivered', timestampdiff(microsecond, '1970-01-01', m.delivered_at) div 1000, null),
    json_extract(m.history, concat('$[', greatest(json_length(m.history), 1) - 1, '].digest')) is not null
from {control} as c
left join {table} as m force index (primary) on m.id = if(c.`key` like '% deleted', null, unhex(replace(left(c.`key`, 36), '-', '')))
where {is_cancellation}
    and (c.`key` like '% spared' and m.attempts = 0 and m.state in ('pending', 'held')) is not true
    and (m.state = 'processing' and m.available_at > utc_timestamp(6)) is not true
limit ?1
