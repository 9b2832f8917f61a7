-- Reads the unfinished messages of each topic: at most $1 that are due, as many that are due later,
-- and as many that are held. The scans skip from topic to topic in the indexes. In an adopted
-- table, the topic and the due time may be null.
-- Histories are large, so they are read only while few messages are undelivered.
few_messages (is_few) as materialized (
    select count(*) <= 1000
    from (
        (select from only {table} as m where m.state in ('pending', 'processing') order by m.topic limit 1001)
        union all
        (select from only {table} as m where m.state = 'held' order by m.topic limit 1001)
        union all
        (select from only {table} as m where m.state = 'dead' order by m.dead_at limit 1001)
    ) as undelivered
),
live_topics as (
    (select m.topic from only {table} as m where m.state in ('pending', 'processing') order by m.topic limit 1)
    union all
    select (
        select m.topic from only {table} as m where m.state in ('pending', 'processing') and m.topic > t.topic order by m.topic limit 1
    )
    from live_topics as t
    where t.topic is not null
),
held_topics as (
    (select m.topic from only {table} as m where m.state = 'held' order by m.topic limit 1)
    union all
    select (select m.topic from only {table} as m where m.state = 'held' and m.topic > t.topic order by m.topic limit 1)
    from held_topics as t
    where t.topic is not null
),
unfinished as (
    select m.*
    from live_topics as t
    cross join lateral (
        (
            select m.id, m.topic, m.state, m.attempts, m.available_at, m.reason, m.last_error, {history_if_few}
            from only {table} as m
            where m.topic = t.topic and m.state in ('pending', 'processing') and m.available_at <= now()
            order by m.available_at
            limit $1
        )
        union all
        (
            select m.id, m.topic, m.state, m.attempts, m.available_at, m.reason, m.last_error, {history_if_few}
            from only {table} as m
            where m.topic = t.topic and m.state in ('pending', 'processing') and m.available_at > now()
            order by m.available_at
            limit $1
        )
        union all
        select m.id, m.topic, m.state, m.attempts, m.available_at, m.reason, m.last_error, {history_if_few}
        from only {table} as m
        where m.topic = t.topic and m.state in ('pending', 'processing') and m.available_at is null
    ) as m
    union all
    select m.*
    from held_topics as t
    cross join lateral (
        select m.id, m.topic, m.state, m.attempts, m.available_at, m.reason, m.last_error, {history_if_few}
        from only {table} as m
        where m.topic = t.topic and m.state = 'held'
        order by m.key, m.seq
        limit $1
    ) as m
    union all
    select m.id, m.topic, m.state, m.attempts, m.available_at, m.reason, m.last_error, {history_if_few}
    from only {table} as m
    where m.topic is null
        and m.state in ('pending', 'processing')
        and exists (
            select from pg_attribute as a where a.attrelid = {table_literal}::regclass and a.attname = 'topic' and not a.attnotnull
        )
)
