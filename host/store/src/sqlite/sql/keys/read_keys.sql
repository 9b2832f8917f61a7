-- Reads keys that have due messages or are free, each joined with the messages that a claim needs to
-- plan it. The parameters are those of a KeySearch of key_rows.rs.
--   ?1 topic
--   ?2 and ?3 the due time and ID to start at
--   ?4 due messages to read
--   ?5 keys to read that aren't busy
--   ?6 free keys to read
--   ?7 whether to read busy keys
--   ?8 the slots of a key, or 0 if it is ordered
--   ?9 and ?10 the most messages in a run, and in all runs
--   ?11 maximum number of lease expiries
--   ?12 whether only first attempts count as due
-- A key's place is its rowid. If it has no row, it is the negated rowid of one of its messages.
with clock (now) as materialized (select {now}),
due as materialized (
    select o.rowid as place, o.id, o.key, o.available_at, ?8 > 0 or o.state = 'processing' as may_be_in_turns
    from {table} as o
    where o.topic = ?1
        and o.state in ('pending', 'processing')
        and (o.available_at, o.id) >= (?2, ?3)
        and o.available_at <= (select now from clock)
        and o.lapses + (o.state = 'processing') <= ?11
        and (not ?12 or {is_first_attempt})
        and {fits_in_memory}
    order by o.available_at, o.id
    limit ?4
),
free as materialized (
    select f.key, f.free_at
    from {keys} as f
    where f.topic = ?1
        and f.head is null
        and f.free_at <= (select now from clock)
    order by f.free_at, f.key
    limit ?6
),
named as (
    select
        n.key, min(n.available_at) as since, min(n.id) as first_id, min(n.place) as any_place, json_group_array(n.place) as places,
        k.rowid as key_place, k.head, k.turns, k.free_at, k.failures, k.cause,
        k.head is not null and k.free_at <= (select now from clock) and json_array_length(k.turns) >= ?8
            -- Looking for every ID in a long run would take milliseconds.
            and not max(n.id is k.head or case when n.may_be_in_turns then instr(k.turns, n.id) > 0 else false end) as is_busy
    from (
        select due.key, due.available_at, due.id, due.place, due.may_be_in_turns from due where due.key is not null
        union all
        select free.key, free.free_at, null, null, false from free
    ) as n
    left join {keys} as k on k.topic = ?1 and k.key = n.key
    group by n.key
),
asked as materialized (
    select *
    from (select *, sum(not is_busy) over (order by since, first_id rows unbounded preceding) as not_busy from named where ?7 or not is_busy)
    where not_busy <= ?5
),
share as materialized (select max(min(?9, ?10 / max(coalesce(max(not_busy), 0), 1)), 1) as run_length, coalesce(max(not_busy), 0) as keys from asked)
select *
from (
    select
        cast(coalesce(asked.key_place, -asked.any_place) as text) as place,
        iif(asked.key_place is null, null, '') as version,
        asked.head, asked.turns, asked.free_at, asked.failures, asked.cause,
        (select now from clock) as now,
        null as run_length,
        null as is_complete,
        {key_message_columns}
    from asked
    left join {table} as o on o.rowid in (
        -- Only a few of the due messages matter, unless they may be held.
        select d.value from json_each(asked.places) as d where d.key < 2 or ?7 or ?8 > 0 or asked.free_at > (select now from clock)
        union all
        select m.rowid from json_each(json_insert(asked.turns, '$[#]', asked.head)) as t cross join {table} as m where m.id = t.value
        union all
        select * from (
            select m.rowid
            from {table} as m
            where m.topic = ?1 and m.key = asked.key and m.state in ('pending', 'held')
            order by m.rowid
            limit (select run_length from share) + 1
        )
        union all
        select * from (
            select m.rowid
            from {table} as m
            where m.topic = ?1 and m.key = asked.key and m.state = 'held'
            order by m.rowid
            limit iif(?8 > 0, ?8 + 1, 0)
        )
    )
    union all
    select
        null, null, null, null, null, null, null,
        (select now from clock),
        share.run_length,
        (select count(*) from due) < ?4 and max((select count(*) from free), (select count(*) from due where due.key is null), share.keys) < ?5,
        {key_message_columns}
    from share
    left join {table} as o on o.rowid in (select due.place from due where due.key is null limit ?5)
)
where not exists (select 1 from {control} as c where c.topic = ?1 and c.key = '' and c.paused_at is not null)
