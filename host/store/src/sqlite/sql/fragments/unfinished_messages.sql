-- Reads the unfinished messages of each topic: at most ?1 that are due, as many that are due later,
-- and as many that are held. The scans skip from topic to topic in the indexes. SQLite has no
-- LATERAL, so subqueries return the rowids as JSON arrays.
-- Histories are large, so they are read only while few messages are undelivered.
few_messages (is_few) as materialized (
    select (select count(*) from (select 1 from {table} as m where m.state in ('pending', 'processing') limit 1001))
        + (select count(*) from (select 1 from {table} as m where m.state = 'held' limit 1001))
        + (select count(*) from (select 1 from {table} as m where m.state = 'dead' limit 1001)) <= 1000
),
live_topics (topic) as (
    select min(m.topic) from {table} as m where m.state in ('pending', 'processing')
    union all
    select (select min(m.topic) from {table} as m where m.state in ('pending', 'processing') and m.topic > t.topic)
    from live_topics as t
    where t.topic is not null
),
held_topics (topic) as (
    select min(m.topic) from {table} as m where m.state = 'held'
    union all
    select (select min(m.topic) from {table} as m where m.state = 'held' and m.topic > t.topic)
    from held_topics as t
    where t.topic is not null
),
unfinished_rows (list) as materialized (
    select (
        select json_group_array(rowid)
        from (
            select m.rowid
            from {table} as m
            where m.topic = t.topic and m.state in ('pending', 'processing') and m.available_at <= (select now from clock)
            order by m.available_at
            limit coalesce(?1, -1)
        )
    )
    from live_topics as t
    union all
    select (
        select json_group_array(rowid)
        from (
            select m.rowid
            from {table} as m
            where m.topic = t.topic and m.state in ('pending', 'processing') and m.available_at > (select now from clock)
            order by m.available_at
            limit coalesce(?1, -1)
        )
    )
    from live_topics as t
    union all
    select (
        select json_group_array(rowid)
        from (select m.rowid from {table} as m where m.topic = t.topic and m.state = 'held' limit coalesce(?1, -1))
    )
    from held_topics as t
),
unfinished as (
    select m.id, m.topic, m.state, m.attempts, m.available_at, m.reason, m.last_error, {history_if_few}
    from unfinished_rows as r
    cross join json_each(r.list) as one
    cross join {table} as m on m.rowid = one.value
)
