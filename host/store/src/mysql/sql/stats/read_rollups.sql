-- The tallies of a period, newest first, and a row without a topic for the current slot: ?1 length of a slot, ?2 number
-- of slots, ?3 most rows.
select *
from (
    select slot, topic, cause, delivered, failed, waited_ms
    from {tallies}
    where slot_ms = ?1
        and slot > timestampdiff(second, '1970-01-01', utc_timestamp()) * 1000 div ?1 - ?2
    order by slot desc
    limit ?3
) as t
union all
select timestampdiff(second, '1970-01-01', utc_timestamp()) * 1000 div ?1, null, '', 0, 0, 0
order by 1 desc
