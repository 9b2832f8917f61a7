-- Takes their turns from discarded messages, so that the next ones of their keys go on: $1 ids. The statement runs
-- after discard.sql, in the same transaction: only a statement that begins when the messages are dead sees a turn that
-- they were given while discard.sql waited for them.
with of_key as materialized (
    select m.topic, m.key, array_agg(m.id) as ids
    from {table} as m
    where m.id = any ($1::uuid[])
        and m.key is not null
    group by m.topic, m.key
),
-- The keys are locked in one order: otherwise two of these statements could wait for each other in a circle. Each key
-- is looked up by itself and written by the primary key, since the planner cannot estimate their number.
locked as materialized (
    select k.*, o.ids
    from (select * from of_key order by of_key.topic, of_key.key) as o
    cross join lateral (
        select {l.tenant}l.topic, l.key, l.turns, l.free_at
        from {keys} as l
        where l.topic = o.topic
            and l.key = o.key
            and (l.head = any (o.ids) or l.turns && o.ids)
        for no key update of l
    ) as k
)
insert into {keys} as k ({tenant}topic, key, turns, free_at)
select
    {l.tenant}l.topic,
    l.key,
    array(select o.id from unnest(l.turns) as o (id) where o.id <> all (l.ids)),
    greatest(l.free_at, now())
from locked as l
on conflict (topic, key{and_tenant}) do update
set head = null,
    turns = excluded.turns,
    free_at = excluded.free_at
