-- Undoes the claim of a settle whose response was lost. The reason makes the next claim check for a
-- cancellation.
--   ?1 topics
--   ?2 the lease ID
--   ?3 how far the lease's end may be from now, in milliseconds
-- The derived table finds them without locking the other messages that it reads. Its limit keeps it
-- from being merged.
update (
    select o.id
    from {table} as o force index (due)
    where o.topic in (?1)
        and o.phase = _binary 'live'
        and o.available_at > utc_timestamp(6) - interval ?3 * 1000 microsecond
        and o.available_at <= utc_timestamp(6) + interval ?3 * 1000 microsecond
        and o.lease_id = ?2
    limit 1000000
) as leased
straight_join {table} as m force index (primary) on m.id = leased.id
set m.state = 'pending', m.attempts = greatest(m.attempts, 1) - 1, m.available_at = utc_timestamp(6), m.lease_id = null,
    m.reason = 'interrupted'
where m.lease_id = ?2
    and m.state = 'processing'
