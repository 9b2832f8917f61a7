-- Returns the rollups of a chart period, newest first.
--   ?1 length of a time slot in milliseconds
--   ?2 number of slots
--   ?3 maximum number of rows
-- An extra row without a topic has the number of the current slot.
select *
from (
    select slot, topic, cause, delivered, failed, waited_ms
    from {tallies}
    where slot_ms = ?1
        and slot > unixepoch() * 1000 / ?1 - ?2
    order by slot desc
    limit ?3
) as t
union all
select unixepoch() * 1000 / ?1, null, '', 0, 0, 0
order by 1 desc
