-- Dead-letters messages that are already locked: ?1 IDs.
-- A message in flight loses its lease. A replay that has had no attempt is undone instead.
update {table} as m force index (primary)
set state = 'delivered',
    reason = null,
    last_error = null,
    delivered_at = timestamp '1970-01-01 00:00:00' + interval cast(json_extract(history, concat('$[', json_length(history) - 1, '].at_ms')) as signed) * 1000 microsecond,
    attempts = cast(json_extract(history, concat('$[', json_length(history) - 1, '].attempt')) as signed),
    lease_id = null
where id in (?1)
    and {is_waiting_replay};
update {table} force index (primary)
set state = 'dead',
    lease_id = null,
    reason = 'discarded',
    last_error = 'discarded by an operator',
    dead_at = utc_timestamp(6)
where id in (?1)
    and state <> 'delivered'
