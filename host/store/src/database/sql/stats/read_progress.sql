-- Returns the facts about deliveries and failures, with the current time. See admin/progress.rs.
--   $1 the age of the oldest in milliseconds
--   $2 maximum number of rows
-- Without a failure, the deliveries don't matter.
select slot, topic, cause, waited_ms, {epoch_ms}
from {tallies}
where slot_ms = 0
    and waited_ms > {epoch_ms} - {$1}
    and exists (select 1 from {tallies} where slot_ms = 0 and slot = 1)
order by slot desc, waited_ms desc
limit {$2}
