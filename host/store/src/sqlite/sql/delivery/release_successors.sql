-- Undoes the claim of a settle whose response was lost. The reason makes the next claim check for a
-- cancellation.
--   ?1 topics
--   ?2 the lease ID
--   ?3 how far the lease's end may be from now, in milliseconds
update {table}
set state = 'pending', attempts = max(attempts - 1, 0), available_at = {now}, lease_id = null, reason = 'interrupted'
where topic in (select value from json_each(?1))
    and state in ('pending', 'processing')
    and available_at > {now} - ?3
    and available_at <= {now} + ?3
    and lease_id = replace(?2, '-', '')
