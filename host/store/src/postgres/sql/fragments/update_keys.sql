-- Applies the results in `of_key` to their keys, by the rules of key_updates.rs.
-- The keys are locked in a fixed order, or two of these statements could deadlock. Each key is
-- looked up separately and written by the primary key, since the planner cannot estimate their
-- number.
locked as materialized (
    select
        k.*,
        o.rest_ms,
        o.rest_cause,
        case when o.failed > 0 then greatest(k.failures, o.failed) else coalesce(o.failed, k.failures) end as new_failures,
        (k.head = any (o.ended) and r.remaining[1] = any (o.followers)) is true as continues_run,
        (k.head = any (o.ended) or k.turns && o.ended and (k.head is null or k.head = any (k.turns))) is true as loses_head,
        r.remaining
    from (select * from of_key order by of_key.topic, of_key.key) as o
    cross join lateral (
        select {l.tenant}l.ctid as place, l.topic, l.key, l.head, l.turns, l.free_at, l.cause, l.failures
        {from_key_row}
        for no key update of l
    ) as k
    cross join lateral (
        select case when k.turns && o.ended then array(select t.id from unnest(k.turns) as t (id) where t.id <> all (o.ended)) else k.turns end
        offset 0
    ) as r (remaining)
    where k.head = any (o.ids) or k.turns && o.ids
),
-- A key that was written since this statement began may have held messages that it cannot see. That
-- version of the key's row is invisible here too, so it is not deleted.
removed_keys as (
    delete from {keys} as k
    where k.ctid = any (array(
        select l.place
        from locked as l
        where l.loses_head and l.remaining = '{}' and l.new_failures = 0 and l.rest_ms = 0 and l.free_at <= now()
            and (
                select 1 from {table} as h where h.topic = l.topic and h.key = l.key and h.state = 'held' order by h.seq, h.id limit 1
            ) is null
    ))
    returning k.ctid as place
),
updated_keys as (
    insert into {keys} as k ({tenant}topic, key, head, turns, free_at, cause, failures)
    select
        {l.tenant}l.topic,
        l.key,
        case when l.continues_run then l.remaining[1] when not l.loses_head then l.head end,
        case when l.continues_run then l.remaining[2:] else l.remaining end,
        case
            -- free_at stays the same within a run, because changing an indexed column would prevent
            -- a HOT update.
            when l.continues_run and l.rest_ms = 0 then l.free_at
            when l.rest_ms > 0 or l.loses_head then greatest(l.free_at, now() + l.rest_ms * interval '1 millisecond')
            else l.free_at
        end,
        case
            -- The cause is that of the longest pause.
            when l.rest_ms > 0 and now() + l.rest_ms * interval '1 millisecond' >= l.free_at then l.rest_cause
            else l.cause
        end,
        l.new_failures
    from locked as l
    where l.place not in (select place from removed_keys)
    on conflict (topic, key{and_tenant}) do update
    set head = excluded.head,
        turns = excluded.turns,
        free_at = excluded.free_at,
        cause = excluded.cause,
        failures = excluded.failures
)
