-- Reads keys that have due messages or are free, each joined with the messages that a claim needs to
-- plan it. It locks nothing. $1 to $10 have an element for each KeySearch of key_rows.rs.
--   $1 topics
--   $2 and $3 the due time and ID to start at
--   $4 due messages to read
--   $5 keys to read that aren't busy
--   $6 free keys to read
--   $7 whether to read busy keys
--   $8 the slots of a key, or 0 if it is ordered
--   $9 and $10 the most messages in a run, and in all runs
--   $11 maximum number of lease expiries
--   $12 whether only first attempts count as due
-- Each key and message is looked up separately. The planner expects one or two rows in each of
-- these lists, and would otherwise join all of them with each other.
select lane.number - 1 as search, (date_part('epoch', now()) * 1000)::bigint as now, found.*
from unnest(
    $1::text[], $2::bigint[], $3::uuid[], $4::bigint[], $5::bigint[], $6::bigint[], $7::boolean[], $8::bigint[], $9::bigint[], $10::bigint[]
) with ordinality as lane (topic, due_us, id, due_max, keys_max, free_max, reads_busy, per_key, run_length, in_runs, number)
cross join lateral (
    with due as materialized (
        select d.ctid as place, d.id, d.key, d.available_at, lane.per_key > 0 or d.state = 'processing' as may_be_in_turns
        from only {table} as d
        where d.topic = lane.topic
            and d.state in ('pending', 'processing')
            and (d.available_at, d.id) >= ({lane_start}, lane.id)
            and d.available_at <= now()
            and coalesce(d.lapses, 0)::bigint + case when d.state = 'processing' then 1 else 0 end <= $11
            and (not $12 or {is_first_attempt})
        order by d.available_at, d.id
        limit lane.due_max
    ),
    free as materialized (
        select l.key, l.free_at
        from {keys} as l
        where l.topic = lane.topic
            and l.is_free
            and l.free_at between {lane_start} and now()
        order by l.free_at, l.key
        limit lane.free_max
    ),
    named as (
        select
            lane.topic, n.key, array_agg(n.id) as ids, array_agg(n.place) as places,
            -- Comparing all IDs with those of a long run would take milliseconds.
            coalesce(array_agg(n.id) filter (where n.may_be_in_turns), '{}') as ids_for_turns
        from (
            select due.key, due.available_at, row_number() over () as number, due.id, due.place, due.may_be_in_turns
            from due
            where due.key is not null
            union all
            select free.key, free.free_at, null, null, null, false from free
        ) as n
        group by n.key
        order by min(n.available_at), min(n.number)
    ),
    -- The condition on the running count stops the lookups.
    asked as materialized (
        select *
        from (
            select o.key, o.places, k.*, count(*) filter (where k.is_busy is not true) over (rows unbounded preceding) as not_busy
            from named as o
            left join lateral (
                select
                    l.ctid as place, l.xmin::text as version, l.head, l.turns, l.free_at, l.failures, l.cause,
                    l.head is not null and l.free_at <= now() and cardinality(l.turns) >= lane.per_key
                        and not array[l.head] && o.ids and not l.turns && o.ids_for_turns as is_busy
                {from_key_row}
            ) as k on true
            where lane.reads_busy or k.is_busy is not true
        ) as counted
        where counted.not_busy <= lane.keys_max
    ),
    share as materialized (
        select greatest(least(lane.run_length, lane.in_runs / greatest(max(asked.not_busy), 1)), 1) as run_length, max(asked.not_busy) as keys
        from asked
    )
    select
        coalesce(a.place::text, 'message ' || a.places[1]::text) as place,
        a.version,
        a.head::text as head,
        array_to_json(a.turns)::text as turns,
        -- A pause must not be rounded away, and a key that is free must not seem paused.
        case
            when a.free_at > now() then (date_part('epoch', least(a.free_at, '9999-12-31 00:00:00+00')) * 1000)::bigint + 1
            when a.free_at <= now() then (date_part('epoch', greatest(a.free_at, 'epoch')) * 1000)::bigint
        end as free_at,
        a.failures::bigint as failures,
        a.cause,
        null::bigint as run_length,
        null::boolean as is_complete,
        m.*
    from asked as a
    left join lateral (
        select {key_message_columns}
        from only {table} as o
        where o.ctid = any (
            -- Only a few of the due messages matter, unless they may be held.
            case when lane.reads_busy or lane.per_key > 0 or a.free_at > now() then a.places else a.places[1:2] end
            || case when a.place is not null and (a.head is not null or a.turns <> '{}') then array(
                select t.ctid from only {table} as t where t.id = any (a.turns || a.head)
            ) end
            || array(
                select w.ctid
                from only {table} as w
                where w.topic = lane.topic
                    and w.key = a.key
                    and w.state in ('pending', 'held')
                order by w.seq, w.id
                limit (select share.run_length from share) + 1
            )
            || case when a.place is not null and lane.per_key > 0 then array(
                select h.ctid
                from only {table} as h
                where h.topic = lane.topic
                    and h.key = a.key
                    and h.state = 'held'
                order by h.seq, h.id
                limit lane.per_key + 1
            ) end
        )
        offset 0
    ) as m on true
    union all
    select
        null, null, null, null, null, null, null,
        share.run_length,
        (select count(*) from due) < lane.due_max
            and greatest((select count(*) from free), (select count(*) from due where due.key is null), share.keys) < lane.keys_max,
        m.*
    from share
    left join (
        select {key_message_columns}
        from only {table} as o
        where o.ctid = any (array(select due.place from due where due.key is null limit lane.keys_max))
        offset 0
    ) as m on true
) as found
where (select c.paused_at from {control} as c where c.topic = lane.topic and c.key = '') is null
