-- Deletes time slots that are too old, and adds counts to the current slot of each chart period.
--   ?1 the slot length and number of slots of each period as JSON
--   ?2 the counts as JSON
--   ?3 the facts about deliveries and failures as JSON; see admin/progress.rs
delete from {tallies}
where (slot_ms, slot) in (
    select o.slot_ms, o.slot
    from json_each(?1) as p
    cross join {tallies} as o
    where o.slot_ms = p.value ->> 0
        and o.slot <= unixepoch() * 1000 / (p.value ->> 0) - (p.value ->> 1)
);

insert into {tallies} as t (slot_ms, slot, topic, cause, delivered, failed, waited_ms)
select
    p.value ->> 0, unixepoch() * 1000 / (p.value ->> 0),
    n.value ->> 'topic', n.value ->> 'cause', n.value ->> 'delivered', n.value ->> 'failed', n.value ->> 'waited_ms'
from json_each(?1) as p
cross join json_each(?2) as n
union all
select 0, f.value ->> 'slot', f.value ->> 'topic', f.value ->> 'cause', 0, 0, {epoch_ms} - (f.value ->> 'age_ms')
from json_each(?3) as f
where true
on conflict (slot_ms, slot, topic, cause) do update
set delivered = t.delivered + excluded.delivered,
    failed = t.failed + excluded.failed,
    waited_ms = case when (t.slot_ms, t.slot) = (0, 1) then t.waited_ms else max(t.waited_ms, excluded.waited_ms) end
