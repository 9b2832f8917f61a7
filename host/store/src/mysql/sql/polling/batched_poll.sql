-- One outbox's part of the batched poll. It returns ?1 and the highest `seq` if a message or a key
-- is due within ?2 milliseconds, or a cancellation is recorded. It must return a row whenever
-- due_topics.sql finds something.
select cast(?1 as signed), cast(coalesce((select max(seq) from {table} force index (published)), 0) as signed)
from dual
where exists (
        select 1
        from (select distinct topic from {table} force index (due)) as t
        where (
            select o.available_at
            from {table} as o force index (due)
            where o.topic = t.topic
                and o.phase = _binary 'live'
            order by o.topic, o.phase, o.available_at
            limit 1
        ) <= utc_timestamp(6) + interval ?2 * 1000 microsecond
    )
    or exists (
        select 1
        from (select distinct topic from {keys} force index (free)) as t
        where (
            select k.free_at
            from {keys} as k force index (free)
            where k.topic = t.topic
                and k.is_free = 1
            order by k.topic, k.is_free, k.free_at
            limit 1
        ) <= utc_timestamp(6) + interval ?2 * 1000 microsecond
    )
    or exists (select 1 from {control} as c where {is_cancellation})
