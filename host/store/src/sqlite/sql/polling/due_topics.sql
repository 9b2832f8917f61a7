-- Lists the topics that are not paused and have a pending or leased message, or a free key. Each
-- comes with the milliseconds for which it has been due, longest first. A negative number is the
-- time until the topic is due.
-- The scan skips from topic to topic in the index, so its cost grows with the number of topics, not
-- of rows.
with recursive clock (now) as materialized (select {now}),
topics (topic) as (
    select min(o.topic)
    from {table} as o
    where o.state in ('pending', 'processing')
    union all
    select (
        select min(o.topic)
        from {table} as o
        where o.state in ('pending', 'processing')
            and o.topic > topics.topic
    )
    from topics
    where topics.topic is not null
),
free_topics (topic) as (
    select min(k.topic)
    from {keys} as k
    where k.head is null
    union all
    select (
        select min(k.topic)
        from {keys} as k
        where k.head is null
            and k.topic > free_topics.topic
    )
    from free_topics
    where free_topics.topic is not null
),
oldest (topic, since) as (
    select
        topics.topic,
        (
            select min(o.available_at)
            from {table} as o
            where o.topic = topics.topic
                and o.state in ('pending', 'processing')
        )
    from topics
    where topics.topic is not null
    union all
    select
        free_topics.topic,
        (
            select min(k.free_at)
            from {keys} as k
            where k.topic = free_topics.topic
                and k.head is null
        )
    from free_topics
    where free_topics.topic is not null
)
-- A producer that wants to be first may write the lowest integer, and subtracting that would
-- overflow.
select oldest.topic, (select now from clock) - max(min(oldest.since), 0) as oldest_due_ms
from oldest
where not exists (select 1 from {control} as c where c.topic = oldest.topic and c.key = '' and c.paused_at is not null)
    -- The topic is not paused with its plugin either: see deploys.rs.
    and not exists (
        select 1
        from {control} as c
        where c.topic = '' and c.key > 'p' and c.key < 'q' and instr(c.key, '*') > 0
            and substr('paused with their plugin are the topics: ' || oldest.topic, 1, instr(c.key, '*') - 1) = substr(c.key, 1, instr(c.key, '*') - 1)
    )
group by oldest.topic
order by min(oldest.since), oldest.topic
