-- Writes whose turn it is and answers how many keys it changed: $1 keys as JSON, decided from the rows of
-- read_turns.sql.
--
-- Keys that were written since then are left for the next call, and so are locked rows: a statement that never waits
-- for a lock cannot be part of a deadlock. If a message that was to get its turn is locked, its key gets no head, and a
-- later call looks again.
with decided as materialized (
    select *
    from jsonb_to_recordset($1::text::jsonb) as d (
        place text, version text, head uuid, turns uuid[], given uuid[], held uuid[], yielded uuid, is_over boolean
    )
),
locked as materialized (
    select {k.tenant}k.place, k.topic, k.key, d.head, d.turns, d.given, d.held, d.is_over
    from decided as d
    cross join lateral (
        select {l.tenant}l.ctid as place, l.topic, l.key
        from {keys} as l
        where l.ctid = d.place::tid
            and l.xmin::text = d.version
        for update skip locked
    ) as k
    -- A slot is only taken from a message that no relay is claiming.
    where d.yielded is null
        or (select m.state = 'pending' from {table} as m where m.id = d.yielded for update skip locked)
),
given as materialized (
    select m.id, m.state
    from {table} as m
    where m.id = any (array(select unnest(l.given) from locked as l))
        and m.state not in ('delivered', 'dead')
    for update skip locked
),
behind as materialized (
    select m.id
    from {table} as m
    where m.id = any (array(select unnest(l.held) from locked as l))
        and m.state not in ('held', 'delivered', 'dead')
        and m.available_at <= now()
    for update skip locked
),
let_go as (
    update {table} as m
    set state = 'pending'
    where m.id = any (array(select g.id from given as g where g.state = 'held'))
),
held as (
    update {table} as m
    set state = 'held',
        -- A message in processing is under a lease that was lost.
        lapses = least(coalesce(m.lapses, 0), 2147483646) + case when m.state = 'processing' then 1 else 0 end,
        lease_id = null
    where m.id = any (array(select b.id from behind as b))
),
noted as (
    insert into {keys} as k ({tenant}topic, key, head, turns, holds)
    select
        {l.tenant}l.topic,
        l.key,
        case when l.given <@ array(select g.id from given as g) then l.head end,
        array(select t.id from unnest(l.turns) as t (id) where t.id <> all (l.given) or t.id in (select g.id from given as g)),
        least(cardinality(l.held), 1)
    from locked as l
    where not l.is_over
    on conflict (topic, key{and_tenant}) do update
    set head = excluded.head,
        turns = excluded.turns,
        -- Relays of earlier versions read holds: it tells them that the key may have messages which they have not seen.
        holds = k.holds + excluded.holds
),
gone as (
    delete from {keys} as k
    where k.ctid = any (array(select l.place from locked as l where l.is_over))
)
select count(*) from locked
