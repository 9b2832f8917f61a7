-- Each topic's first unfinished message and first free key, for polling.rs.
--   ?1 the condition for the topics that are read from their start
--   ?2 one due_topic_from_position.sql for each other topic
-- "distinct" skips from topic to topic in the index.
select
    oldest.topic,
    timestampdiff(microsecond, '1970-01-01', oldest.since) as due_us,
    oldest.id,
    timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) as now_us,
    (select c.paused_at from {control} as c where c.topic = oldest.topic and c.`key` = '') is not null
        -- The topic is paused with its plugin: see deploys.rs.
        or exists (
            select 1
            from {control} as c
            where c.topic = '' and c.`key` > 'p' and c.`key` < 'q' and instr(c.`key`, '*') > 0
                and left(concat(_binary 'paused with their plugin are the topics: ', oldest.topic), instr(c.`key`, '*') - 1) = substring_index(c.`key`, '*', 1)
        ) as is_paused
from (
    select m.topic, m.available_at as since, m.id
    from (select distinct topic from {table} force index (due) where ?1) as t
    straight_join {table} as m force index (primary) on m.id = (
        select o.id
        from {table} as o force index (due)
        where o.topic = t.topic
            and o.phase = _binary 'live'
        order by o.topic, o.phase, o.available_at, o.id
        limit 1
    )
    ?2
    union all
    select f.topic, f.since, null
    from (
        select t.topic, (
            select k.free_at
            from {keys} as k force index (free)
            where k.topic = t.topic
                and k.is_free = 1
            order by k.topic, k.is_free, k.free_at
            limit 1
        ) as since
        from (select distinct topic from {keys} force index (primary) where ?1) as t
    ) as f
    where f.since is not null
    union all
    select null, null, null
) as oldest
