-- Deletes time slots that are too old, and adds counts to the current slot of each chart period.
--   ?1 the condition for old slots
--   ?2 the rows to add
delete from {tallies} where ?1;

insert into {tallies} (slot_ms, slot, topic, cause, delivered, failed, waited_ms)
values ?2
on duplicate key update
    delivered = delivered + values(delivered),
    failed = failed + values(failed),
    waited_ms = if(slot_ms = 0 and slot = 1, waited_ms, greatest(waited_ms, values(waited_ms)))
