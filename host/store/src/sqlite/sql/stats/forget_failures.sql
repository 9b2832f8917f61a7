-- Deletes the facts that messages have failed, and all facts that are too old. See admin/progress.rs.
--   ?1 the IDs as text, in JSON
--   ?2 the age of the oldest fact to keep in milliseconds
delete from {tallies}
where slot_ms = 0
    and (substr(cause, 1, 36) in (select value from json_each(?1)) or waited_ms <= {epoch_ms} - ?2)
