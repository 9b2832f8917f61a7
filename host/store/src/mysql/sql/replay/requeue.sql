-- Makes a finished message pending again.
--   ?1 ID
--   ?2 its expected state
--   ?3 whether it gives up its dedup key
--   ?4 milliseconds until it is due
-- A past expiry is removed: otherwise the message would die at once.
update {table} force index (primary)
set state = 'pending',
    attempts = 0,
    lapses = 0,
    lease_id = null,
    delivered_at = null,
    dead_at = null,
    checkpoint = if(?2 = 'delivered', null, checkpoint),
    reason = if(?2 = 'delivered', null, reason),
    last_error = if(?2 = 'delivered', null, last_error),
    history = {history_without_follow_ups},
    dedup_key = if(?3, null, dedup_key),
    expires_at = if(expires_at <= utc_timestamp(6), null, expires_at),
    available_at = utc_timestamp(6) + interval ?4 * 1000 microsecond
where id = ?1
    and state = ?2
