-- Frees the key slots of discarded messages, so that their keys' next messages can run: $1 IDs.
-- It runs after discard.sql, in the same transaction. It has to be a separate statement to see a
-- slot that a message was given while discard.sql waited for its lock. The head of a run stays if
-- only its followers are discarded.
with of_key as materialized (
    select m.topic, m.key, array_agg(m.id) as ids
    from {table} as m
    where m.id = any ($1::uuid[])
        and m.key is not null
    group by m.topic, m.key
),
-- The keys are locked in a fixed order, or two of these statements could deadlock. Each key is
-- looked up separately and written by the primary key, since the planner cannot estimate their
-- number.
locked as materialized (
    select k.*, o.ids
    from (select * from of_key order by of_key.topic, of_key.key) as o
    cross join lateral (
        select {l.tenant}l.topic, l.key, l.head, l.turns, l.free_at
        from {keys} as l
        where l.topic = o.topic
            and l.key = o.key
            and (l.head = any (o.ids) or l.turns && o.ids)
        for no key update of l
    ) as k
)
insert into {keys} as k ({tenant}topic, key, head, turns, free_at)
select
    {l.tenant}l.topic,
    l.key,
    case when l.head <> all (l.ids || l.turns) then l.head end,
    array(select o.id from unnest(l.turns) as o (id) where o.id <> all (l.ids)),
    greatest(l.free_at, now())
from locked as l
on conflict (topic, key{and_tenant}) do update
set head = excluded.head,
    turns = excluded.turns,
    free_at = excluded.free_at
