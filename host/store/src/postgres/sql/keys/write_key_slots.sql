-- Writes which messages have the keys' slots, and returns how many keys it changed.
--   $1 the keys as JSON, decided from the rows of read_key_slots.sql
--
-- Keys that were written since that read are left for the next call. So are locked rows, because a
-- statement that never waits for a lock cannot deadlock. If a message that should get a slot is
-- locked, its key gets no head, and a later call tries again. If that lasts, the key is paused as
-- in key_slots.rs.
--
-- Messages can be held behind any head. So a change that only holds messages is applied to an
-- ordered key even if that was written meanwhile. A busy key is written too often for its backlog
-- to be held otherwise. The key is found by its last message, since the first may be deleted by
-- now.
with decided as materialized (
    select
        coalesce(k.place, d.place) as place,
        coalesce(k.version, d.version) as version,
        coalesce(k.head, d.head) as head,
        array_remove(d.held, k.head) as held,
        d.turns,
        d.given,
        d.yielded,
        d.is_over
    from jsonb_to_recordset($1::text::jsonb) as d (
        place text, version text, head uuid, turns uuid[], given uuid[], held uuid[], yielded uuid, is_over boolean
    )
    left join lateral (
        select k.*
        from {table} as o
        cross join lateral (select l.ctid::text as place, l.xmin::text as version, l.head, l.turns {from_key_row}) as k
        where d.head is not null
            and d.turns = '{}'
            and d.given = '{}'
            and o.id = d.held[cardinality(d.held)]
        limit 1
    ) as k on k.head is not null and k.turns = '{}'
),
locked as materialized (
    select k.place, k.topic, k.key, k.was_free, k.free_at, k.cause, d.head, d.turns, d.given, d.held, d.is_over
    from decided as d
    cross join lateral (
        select l.ctid as place, l.topic, l.key, l.head is null as was_free, l.free_at, l.cause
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
-- A producer may have cancelled a message, and used its ID for another key.
behind as materialized (
    select m.id
    from locked as l
    cross join lateral (
        select m.id
        from {table} as m
        where m.id = any (l.held)
            and m.topic || '' = l.topic
            and m.key || '' = l.key
            and m.state not in ('held', 'delivered', 'dead')
            and m.available_at <= now()
        for update skip locked
    ) as m
    where l.held <> '{}'
),
-- A message that gets a slot is due from now, so that keys are served in rotation.
made_pending as (
    update {table} as m
    set state = 'pending', available_at = greatest(m.available_at, now())
    where m.id = any (array(select g.id from given as g where g.state = 'held'))
),
held as (
    update {table} as m
    set state = 'held',
        -- If the message is still `processing`, its lease has expired.
        lapses = least(coalesce(m.lapses, 0), 2147483646) + case when m.state = 'processing' then 1 else 0 end,
        lease_id = null
    where m.id = any (array(select b.id from behind as b))
),
outcome as materialized (
    select
        l.*,
        l.given <@ array(select g.id from given as g) as is_complete,
        l.given && array(select g.id from given as g) or l.held && array(select b.id from behind as b) as has_moved,
        l.was_free and l.given <> '{}' and not l.given && array(select g.id from given as g)
            and (l.cause is not distinct from 'locked' or l.free_at < now() - interval '1 second') as is_paused
    from locked as l
),
updated_keys as (
    update {keys} as k
    set head = case when l.is_complete then l.head end,
        turns = array(select t.id from unnest(l.turns) as t (id) where t.id <> all (l.given) or t.id in (select g.id from given as g)),
        free_at = case when l.is_paused then now() + case l.cause when 'locked' then interval '2 s' else interval '0.1 s' end else l.free_at end,
        cause = case when l.is_paused then 'locked' when l.given <> '{}' then nullif(l.cause, 'locked') else l.cause end,
        -- This tells unhold_topic.sql that the key may have messages which it has not seen.
        holds = k.holds + least(cardinality(l.held), 1)
    from outcome as l
    where k.ctid = l.place
        and not l.is_over
),
removed_keys as (
    delete from {keys} as k
    where k.ctid = any (array(select l.place from locked as l where l.is_over))
)
select count(*)
from outcome as l
where {async_commit} and (l.has_moved or l.is_paused or l.given = '{}' and l.held = '{}')
