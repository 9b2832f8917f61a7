-- Makes dead letters pending again: ?1 ids in their order, ?2 milliseconds until the first, ?3 from one to the next. A
-- past expiry is removed: otherwise the message would die again at once.
update {table} force index (primary)
set state = 'pending',
    attempts = 0,
    lapses = 0,
    lease_id = null,
    dead_at = null,
    expires_at = if(expires_at <= utc_timestamp(6), null, expires_at),
    available_at = utc_timestamp(6) + interval (?2 + least((field(id, ?1) - 1) * ?3, 3153600000000)) * 1000 microsecond
where id in (?1)
    and state = 'dead'
