-- Writes the same result for messages that are still under a lease.
--   ?1 IDs
--   ?2 lease ID
--   ?3 state
--   ?4 milliseconds until they are due again
--   ?5 reason
--   ?6 error
--   ?7 a history entry for each ID
--   ?8 whether it is a release, whose attempt is not counted and whose lease expiries stay
--   ?9 whether they are held back, which keeps only one history entry however often it happens
-- This runs after set_settle_time.sql.
update {table} force index (primary)
set state = ?3,
    available_at = if(?3 = 'pending', cast(@outboxd_now as datetime(6)) + interval ?4 * 1000 microsecond, available_at),
    lease_id = null,
    attempts = greatest(attempts - ?8, 0),
    lapses = if(?8, lapses, 0),
    reason = ?5,
    last_error = ?6,
    delivered_at = if(?3 = 'delivered', cast(@outboxd_now as datetime(6)), null),
    checkpoint = if(?3 = 'delivered', null, checkpoint),
    dead_at = if(?3 = 'dead', cast(@outboxd_now as datetime(6)), null),
    history = json_array_append(
        case
            when ?9 and json_contains_path(history, 'one', concat('$[', greatest(json_length(history), 1) - 1, '].carryover.held_back'))
                then json_remove(history, concat('$[', json_length(history) - 1, ']'))
            when json_length(history) < 20 then {history_without_follow_ups}
            else json_remove({history_without_follow_ups}, '$[0]')
        end,
        '$',
        json_set(
            convert(elt(field(id, ?1), ?7) using utf8mb4),
            '$.at_ms', timestampdiff(microsecond, '1970-01-01', cast(@outboxd_now as datetime(6))) div 1000
        )
    )
where id in (?1)
    and lease_id = ?2
    and state = 'processing'
