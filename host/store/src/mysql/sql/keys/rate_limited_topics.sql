-- Lists the topics whose due messages wait only for a per-key rate limit, each with the
-- milliseconds until that wait ends.
select k.topic, timestampdiff(microsecond, utc_timestamp(6), min(k.free_at)) div 1000 as wait_ms
from {keys} as k
where k.is_free = 1
    and k.free_at > utc_timestamp(6)
    and k.cause = 'rate'
    and (
        select 1
        from {table} as o force index (waiting)
        where o.`key` = k.`key`
            and o.topic = k.topic
            and o.state in ('pending', 'held')
            and o.available_at <= utc_timestamp(6)
        limit 1
    )
    and not exists (select 1 from {control} as c where c.topic = k.topic and c.`key` = '' and c.paused_at is not null)
group by k.topic
