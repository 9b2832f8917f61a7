-- Undoes the claim of a settle whose response was lost. The reason makes the next claim check for a
-- cancellation.
--   $1 topics
--   $2 the lease ID
--   $3 how far the lease's end may be from now, in milliseconds
update {table} as m
set state = 'pending', attempts = greatest(m.attempts - 1, 0), available_at = now(), lease_id = null, reason = 'interrupted'
where m.topic = any ($1::text[])
    and m.state = 'processing'
    and m.available_at > now() - $3 * interval '1 millisecond'
    and m.available_at <= now() + $3 * interval '1 millisecond'
    and m.lease_id = $2
