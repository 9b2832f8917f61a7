-- Passes the slots of the ordered keys in `locked` to their next messages, as write_key_slots.sql
-- would. That saves a second write of each key. It defines `promoted` (the keys' new heads),
-- `removed_keys` (the keys that have no message left, also limited ones), and `successors` (the new
-- heads that it has claimed, see successors.rs).
--   $3 their lease in milliseconds
--   $4 maximum payload size
--   $5 the topics to claim from
--   $6 their lease ID
freed as materialized (
    select
        l.place,
        l.topic,
        l.key,
        l.turns = '{}' as is_ordered,
        (
            select m.id
            from {table} as m
            where m.topic = l.topic
                and m.key = l.key
                and m.state in ('pending', 'held')
            order by m.seq, m.id
            limit 1
        ) as next_id
    from locked as l
    where case when l.turns = '{}' then l.head = any (l.in_order) else l.is_emptied end
        and l.rest_ms = 0
        and l.free_at <= now()
),
-- The message may have finished meanwhile, so its state is checked again under the lock. If another
-- session has it locked, write_key_slots.sql gives the slot later.
next as materialized (
    select
        o.id,
        o.state,
        (
            o.topic = any ($5::text[])
            and o.available_at <= now()
            and coalesce(o.lapses, 0) = 0
            and {is_first_attempt}
            and (select c.paused_at from {control} as c where c.topic = o.topic collate "default" and c.key = '') is null
            and not {has_large_headers}
            and {not_cancelled}
        ) is true as is_claimed
    from only {table} as o
    where o.id = any (array(select freed.next_id from freed where freed.is_ordered and freed.next_id is not null))
        and o.state in ('pending', 'held')
    for update skip locked
),
promoted as materialized (
    select f.topic, f.key, f.next_id as head
    from freed as f
    join next as n on n.id = f.next_id
),
made_pending as (
    update {table} as m
    set state = 'pending', available_at = greatest(m.available_at, now())
    where m.id = any (array(select next.id from next where next.state = 'held' and not next.is_claimed))
),
successors as (
    update {table} as m
    {set_lease},
        lease_id = $6::uuid
    where m.id = any (array(select next.id from next where next.is_claimed))
    returning
        {claimed_columns},
        0::bigint as key_failures,
        {blocks_key}
),
-- A key that was written since this statement began may have held messages that it cannot see. That
-- version of the key's row is invisible here too, so it is not deleted.
removed_keys as (
    delete from {keys} as k
    where k.ctid = any (array(select freed.place from freed where freed.next_id is null))
    returning k.ctid as place
)
