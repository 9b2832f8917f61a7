-- The next message of an ordered key gets its slot here, as write_turns.sql would give it: that saves a second write of
-- the key. It reads the keys from `locked`, and returns their new heads as `turn`.
chosen as materialized (
    select
        l.topic,
        l.key,
        (
            select m.id
            from {table} as m
            where m.topic = l.topic
                and m.key = l.key
                and m.state in ('pending', 'held')
            order by m.seq, m.id
            limit 1
        ) as first
    from locked as l
    where l.head = any (l.in_order)
        and l.turns = '{}'
        and l.rest_ms = 0
        and l.free_at <= now()
),
-- The chosen message may have ended meanwhile, so its state is checked again under the lock. If another session has it
-- locked, write_turns.sql gives the slot later.
next as materialized (
    select m.id, m.state
    from {table} as m
    where m.id = any (array(select chosen.first from chosen where chosen.first is not null))
        and m.state in ('pending', 'held')
    for update skip locked
),
turn as materialized (
    select c.topic, c.key, c.first
    from chosen as c
    join next as n on n.id = c.first
),
let_go as (
    update {table} as m
    set state = 'pending', available_at = greatest(m.available_at, now())
    where m.id = any (array(select next.id from next where next.state = 'held'))
)
