-- Deletes the facts that messages have failed, and all facts that are too old. See admin/progress.rs.
--   $1 the IDs as text
--   $2 the age of the oldest fact to keep in milliseconds
-- To avoid deadlocks, it skips rows that another relay is writing.
delete from {tallies}
where ctid = any (array(
    select ctid
    from {tallies}
    where slot_ms = 0
        and (substr(cause, 1, 36) = any ($1::text[]) or waited_ms <= {epoch_ms} - $2)
    for update skip locked
))
