-- Makes dead letters pending again.
--   ?1 IDs in their order
--   ?2 unused
--   ?3 milliseconds from one to the next
--   ?4 milliseconds until the first
-- An expiry that has passed is removed, or the message would die again at once. A message that was
-- discarded before its first attempt keeps its delay. That needs the old `attempts`, so it is
-- assigned last.
update {table} force index (primary)
set state = 'pending',
    lapses = 0,
    lease_id = null,
    dead_at = null,
    expires_at = if(expires_at <= utc_timestamp(6), null, expires_at),
    available_at = greatest(
        utc_timestamp(6) + interval (?4 + least((field(id, ?1) - 1) * ?3, 3153600000000)) * 1000 microsecond,
        if(reason = 'discarded' and attempts = 0 and history = '[]', available_at, utc_timestamp(6))
    ),
    attempts = 0
where id in (?1)
    and state = 'dead'
