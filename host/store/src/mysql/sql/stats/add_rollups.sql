-- Forgets old slots, and adds to the current ones: ?1 the condition for old slots, ?2 rows.
delete from {tallies} where ?1;

insert into {tallies} (slot_ms, slot, topic, cause, delivered, failed, waited_ms)
values ?2
on duplicate key update
    delivered = delivered + values(delivered),
    failed = failed + values(failed),
    waited_ms = greatest(waited_ms, values(waited_ms))
