-- Each topic's first unfinished message and first free key, for polling.rs. The topics $1 are read
-- only from the due times $2 and IDs $3 until a second from now, because each claim leaves a dead
-- index entry at the end of its lease.
-- To find the other topics, the scan skips from topic to topic in the index, so its cost grows with
-- the number of topics, not of rows.
-- The delete changes nothing, but fails on a read-only server. An idle relay would otherwise stay
-- on a demoted primary.
with recursive writable as (
    delete from {control} where false
),
paused_starts (start) as materialized (
    select split_part(c.key, '*', 1) from {control} as c where c.topic = '' and c.key > 'p' and c.key < 'q' and strpos(c.key, '*') > 0
),
gaps as (
    select gap.topic, lead(gap.topic) over (order by gap.topic) as before, gap.topic = '' as is_found
    from unnest(array_prepend('', $1::text[])) as gap (topic)
),
topics as (
    select gaps.topic, gaps.before, oldest.available_at, oldest.id
    from gaps
    -- Skipping to the next topic never finds the empty one.
    left join lateral (
        select o.available_at, o.id
        from only {table} as o
        where gaps.is_found
            and o.topic = gaps.topic
            and o.state in ('pending', 'processing')
        order by o.available_at, o.id
        limit 1
    ) as oldest on true
    union all
    select next.topic::text collate "default", topics.before, next.available_at, next.id
    from topics
    cross join lateral (
        (
            select o.topic, o.available_at, o.id
            from only {table} as o
            where o.state in ('pending', 'processing')
                and o.topic > topics.topic
                and o.topic < topics.before
            order by o.topic, o.available_at, o.id
            limit 1
        )
        union all
        (
            select o.topic, o.available_at, o.id
            from only {table} as o
            where o.state in ('pending', 'processing')
                and o.topic > topics.topic
                and topics.before is null
            order by o.topic, o.available_at, o.id
            limit 1
        )
    ) as next
),
free_topics as (
    select * from gaps
    union all
    select next.topic, t.before, true
    from free_topics as t
    cross join lateral (
        (select k.topic from {keys} as k where k.is_free and k.topic > t.topic and k.topic < t.before order by k.topic limit 1)
        union all
        (select k.topic from {keys} as k where k.is_free and k.topic > t.topic and t.before is null order by k.topic limit 1)
    ) as next
),
due as (
    select topics.topic, topics.available_at as since, topics.id
    from topics
    -- Only a gap has neither. An adopted table may allow null.
    where topics.id is not null or topics.available_at is not null
    union all
    select lane.topic, oldest.available_at, oldest.id
    from unnest($1::text[], $2::bigint[], $3::uuid[]) as lane (topic, due_us, id)
    cross join lateral (
        (
            select o.available_at, o.id
            from only {table} as o
            where o.topic = lane.topic
                and o.state in ('pending', 'processing')
                and (o.available_at, o.id) >= ({lane_start}, lane.id)
                and o.available_at <= now() + interval '1 second'
            order by o.available_at, o.id
            limit 1
        )
        union all
        (
            select k.free_at, null
            from {keys} as k
            where k.topic = lane.topic
                and k.is_free
                and k.free_at between {lane_start} and now() + interval '1 second'
            order by k.free_at
            limit 1
        )
        -- Later messages weren't read, so this row asks for another poll in a second.
        union all
        select now() + interval '1 second', null
    ) as oldest
    union all
    select free_topics.topic, oldest.free_at, null
    from free_topics
    cross join lateral (
        select k.free_at
        from {keys} as k
        where k.topic = free_topics.topic
            and k.is_free
        order by k.free_at
        limit 1
    ) as oldest
    where free_topics.is_found
    union all
    select null, null, null
)
select
    convert_to(due.topic, 'UTF8') as topic,
    -- A timestamp may be infinite.
    (extract(epoch from least(greatest(due.since, 'epoch'), now() + interval '1 year')) * 1000000)::bigint as due_us,
    due.id,
    (extract(epoch from now()) * 1000000)::bigint as now_us,
    (select c.paused_at from {control} as c where c.topic = due.topic and c.key = '') is not null
        -- The topic has a prefix that is paused with its plugin: see deploys.rs.
        or exists (
            select from paused_starts as p where left('paused with their plugin are the topics: ' || due.topic, length(p.start)) = p.start
        ) as is_paused
from due
