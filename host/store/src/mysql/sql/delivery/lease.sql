-- Leases messages that are already locked.
--   ?1 IDs
--   ?2 lease ID
--   ?3 lease in milliseconds
-- The state is assigned last, since each assignment sees those before it.
update {table} force index (primary)
set attempts = least(attempts, 2147483646) + 1,
    lapses = least(lapses, 2147483646) + (state = 'processing'),
    reason = if(state = 'processing', 'lapsed', reason),
    last_error = if(state = 'processing', 'a lease was lost without a result', last_error),
    available_at = utc_timestamp(6) + interval ?3 * 1000 microsecond,
    lease_id = ?2,
    state = 'processing'
where id in (?1)
