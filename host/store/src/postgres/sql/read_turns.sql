-- The keys of these topics that have something due or are free, each beside the messages that tell whose turn it is: $1
-- topics, $2 due messages to look at per topic, $3 free keys per topic, $4 whether to read keys whose turn a message
-- has, $5 held messages per key, $6 whether only first attempts count as due, $7 and $8 the position to start at, $9
-- the time from which free keys are read. Keys that are missing for due messages are added; their rows have no place
-- yet, and the next statement sees them.
--
-- Each key and message is looked up by itself: the planner expects one or two rows in each of these lists, and would
-- otherwise join all of them with each other.
with lane as materialized (
    select asked.topic, asked.due_us, asked.id, asked.number - 1 as number
    from unnest($1::text[], $7::bigint[], $8::uuid[]) with ordinality as asked (topic, due_us, id, number)
),
due as materialized (
    select
        {o.tenant}lane.number, k.place, k.version, o.topic, o.key, k.head, k.turns, k.free_at, k.failures, o.id, o.seq, o.state,
        o.is_first
    from lane
    cross join lateral (
        select {d.tenant}d.id, d.topic, d.key, d.seq, d.state, {is_first_attempt} as is_first
        from {table} as d
        where d.topic = lane.topic
            and d.state in ('pending', 'processing')
            and (d.available_at, d.id) >= ({lane_start}, lane.id)
            and d.available_at <= now()
            and (not $6 or {is_first_attempt})
        order by d.available_at, d.id
        limit $2
    ) as o
    left join lateral (
        select l.ctid::text as place, l.xmin::text as version, l.head, l.turns, case when l.free_at > now() then 1 else 0 end as free_at, l.failures
        {key_of}
    ) as k on true
    where o.key is not null
        and ($4 or k.head is null or k.free_at > 0)
),
-- The keys are added in one order: otherwise two relays that add the same keys could wait for each other in a circle.
added as (
    insert into {keys} ({tenant}topic, key)
    select distinct {due.tenant}due.topic, due.key from due where due.place is null order by due.topic, due.key
    on conflict do nothing
),
asked as materialized (
    select due.number, due.place, due.version, due.topic, due.key, due.head, due.turns, due.free_at, due.failures
    from due
    where due.place is not null
    union
    select lane.number - 1, free.*
    from unnest($1::text[], $9::bigint[]) with ordinality as lane (topic, due_us, number)
    cross join lateral (
        select l.ctid::text, l.xmin::text, l.topic, l.key, l.head, l.turns, 0, l.failures
        from {keys} as l
        where l.topic = lane.topic
            and l.is_free
            and l.free_at between {lane_start} and now()
        order by l.free_at, l.key
        limit $3
    ) as free
),
told as (
    select due.number, due.place, due.version, due.head, due.turns, due.free_at, due.failures, due.id, due.seq, due.state, true as is_due,
        due.is_first
    from due
    union all
    select a.number, a.place, a.version, a.head, a.turns, a.free_at, a.failures, m.id, m.seq, m.state, m.available_at <= now(),
        m.is_first
    from asked as a
    left join lateral (
        (select t.id, t.seq, t.state, t.available_at, {is_first_attempt} as is_first from {table} as t where t.id = any (a.turns || a.head))
        union all
        (
            select w.id, w.seq, w.state, w.available_at, {is_first_attempt}
            from {table} as w
            where w.topic = a.topic
                and w.key = a.key
                and w.state in ('pending', 'held')
            order by w.seq, w.id
            limit 1
        )
        union all
        (
            select h.id, h.seq, h.state, h.available_at, {is_first_attempt}
            from {table} as h
            where h.topic = a.topic
                and h.key = a.key
                and h.state = 'held'
            order by h.seq, h.id
            limit $5
        )
    ) as m on true
)
select
    told.number as lane,
    coalesce(told.place, '') as place,
    coalesce(told.version, '') as version,
    told.head::text as head,
    array_to_json(coalesce(told.turns, '{}'))::text as turns,
    -- 1 means that the key rests.
    coalesce(told.free_at, 0)::bigint as free_at,
    0::bigint as now,
    coalesce(told.failures, 0)::bigint as failures,
    told.id::text as id,
    told.seq,
    told.state,
    told.is_due,
    told.is_first
from told
