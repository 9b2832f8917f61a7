-- Adds counts to the current time slot of each chart period, and deletes slots that are too old.
--   $1 the slot length of each period in milliseconds
--   $2 the number of slots in each period
--   $3 the counts as JSON
--   $4 the facts about deliveries and failures as JSON; see admin/progress.rs
-- To avoid deadlocks, relays lock the rows in the same order, and skip old rows that another relay
-- is deleting.
with periods as (
    select p.slot_ms, p.slots, (extract(epoch from now()) * 1000)::bigint / p.slot_ms as slot
    from unnest($1::bigint[], $2::bigint[]) as p (slot_ms, slots)
),
forgotten as (
    delete from {tallies}
    where ctid = any (array(
        select o.ctid
        from periods as p
        join {tallies} as o on o.slot_ms = p.slot_ms and o.slot <= p.slot - p.slots
        for update of o skip locked
    ))
)
insert into {tallies} as t ({tenant}slot_ms, slot, topic, cause, delivered, failed, waited_ms)
select {rollup_tenant}r.*
from (
    select p.slot_ms, p.slot, n.topic, n.cause, n.delivered, n.failed, n.waited_ms
    from periods as p
    cross join json_to_recordset($3::json) as n (topic text, cause text, delivered bigint, failed bigint, waited_ms bigint)
    union all
    select 0, f.slot, f.topic, f.cause, 0, 0, {epoch_ms} - f.age_ms
    from json_to_recordset($4::json) as f (slot bigint, topic text, cause text, age_ms bigint)
) as r
order by r.slot_ms, r.slot, r.topic, r.cause
on conflict (slot_ms, slot, topic, cause{and_tenant}) do update
set delivered = t.delivered + excluded.delivered,
    failed = t.failed + excluded.failed,
    waited_ms = case when (t.slot_ms, t.slot) = (0, 1) then t.waited_ms else greatest(t.waited_ms, excluded.waited_ms) end
