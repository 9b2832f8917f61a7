-- Dead-letters some messages of a topic that is not UTF-8: ?1 topic, ?2 error.
update {table} force index (due)
set state = 'dead',
    lease_id = null,
    dead_at = utc_timestamp(6),
    last_error = ?2
where topic = ?1
    and phase = _binary 'live'
order by topic, phase, available_at, id
limit 1000
