-- Reads the keys that have due messages or a free slot, each joined with the messages that may get
-- the slot.
--   ?1 lanes as JSON
--   ?2 due messages to read per lane
--   ?3 free keys to read per lane
--   ?4 whether to read keys whose slot is taken, so that their other messages can be held
--   ?5 held messages to read per key
--   ?6 IDs of messages as JSON, whose keys are read too if they have one of its slots
--   ?7 whether only first attempts count as due
with clock (now) as materialized (select {now}),
due (lane, place, id) as materialized (
    select lane.key, k.rowid, o.id
    from json_each(?1) as lane,
        json_each((
            select json_group_array(head.id)
            from (
                select o.id
                from {table} as o
                where o.topic = lane.value ->> 'topic'
                    and o.state in ('pending', 'processing')
                    and (o.available_at, o.id) >= (lane.value ->> 'due_ms', lane.value ->> 'id')
                    and o.available_at <= (select now from clock)
                    and {fits_in_memory}
                    and (not ?7 or {is_first_attempt})
                order by o.available_at, o.id
                limit ?2
            ) as head
        )) as due
    cross join {table} as o
    cross join {keys} as k
    where o.id = due.value
        and k.topic = o.topic
        and k.key = o.key
        and (?4 or k.head is null or k.free_at > (select now from clock))
),
asked (lane, place) as materialized (
    select lane, place from due
    union
    select lane.key, free.value
    from json_each(?1) as lane,
        json_each((
            select json_group_array(head.rowid)
            from (
                select f.rowid
                from {keys} as f
                where f.topic = lane.value ->> 'topic'
                    and f.head is null
                    and f.free_at <= (select now from clock)
                order by f.free_at, f.key
                limit ?3
            ) as head
        )) as free
    union
    select coalesce((select lane.key from json_each(?1) as lane where lane.value ->> 'topic' = k.topic), -1), k.rowid
    from json_each(?6) as e
    cross join {table} as o
    cross join {keys} as k
    where o.id = e.value
        and k.topic = o.topic
        and k.key = o.key
        and (k.head is o.id or exists (select 1 from json_each(k.turns) as t where t.value = o.id))
),
told (place, id) as (
    select place, id from due
    union
    select k.rowid, k.head from asked cross join {keys} as k where k.rowid = asked.place
    union
    select k.rowid, t.value from asked cross join {keys} as k cross join json_each(k.turns) as t where k.rowid = asked.place
    union
    select k.rowid, (
        select o.id
        from {table} as o
        where o.topic = k.topic
            and o.key = k.key
            and o.state in ('pending', 'held')
        order by o.rowid
        limit 1
    )
    from asked
    cross join {keys} as k
    where k.rowid = asked.place
    union
    select k.rowid, held.value
    from asked
    cross join {keys} as k
    cross join json_each((
        select json_group_array(head.id)
        from (
            select o.id
            from {table} as o
            where o.topic = k.topic
                and o.key = k.key
                and o.state = 'held'
            order by o.rowid
            limit ?5
        ) as head
    )) as held
    where k.rowid = asked.place
)
select
    asked.lane,
    cast(k.rowid as text) as place,
    k.head,
    k.turns,
    k.free_at,
    (select now from clock) as now,
    k.failures,
    k.cause,
    m.id,
    m.rowid as seq,
    m.state,
    m.available_at <= (select now from clock) as is_due,
    {is_first_attempt} as is_first
from asked
cross join {keys} as k
left join told on told.place = asked.place
left join {table} as m on m.id = told.id
where k.rowid = asked.place
