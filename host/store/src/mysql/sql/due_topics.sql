-- The topics that are not paused and have a live message or a key that may go on, and for how many milliseconds each
-- has been due, longest first. A negative number is the time until the topic is due.
-- "distinct" jumps from topic to topic in the index.
select oldest.topic, coalesce(floor(timestampdiff(microsecond, min(oldest.since), utc_timestamp(6)) / 1000) div 1, 0) as oldest_due_ms
from (
    select t.topic, (
        select o.available_at
        from {table} as o force index (due)
        where o.topic = t.topic
            and o.phase = _binary 'live'
        order by o.topic, o.phase, o.available_at
        limit 1
    ) as since
    from (select distinct topic from {table} force index (due)) as t
    union all
    select t.topic, (
        select k.free_at
        from {keys} as k force index (free)
        where k.topic = t.topic
            and k.is_free = 1
        order by k.topic, k.is_free, k.free_at
        limit 1
    )
    from (select distinct topic from {keys} force index (free)) as t
) as oldest
where not exists (select 1 from {control} as c where c.topic = oldest.topic and c.`key` = '' and c.paused_at is not null)
group by oldest.topic
having count(oldest.since) > 0
order by min(oldest.since), oldest.topic
