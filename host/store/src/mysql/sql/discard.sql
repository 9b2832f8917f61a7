-- Makes locked messages dead: ?1 ids. A message that is being processed loses its lease.
update {table} force index (primary)
set state = 'dead',
    lease_id = null,
    reason = 'discarded',
    last_error = 'discarded by a person',
    dead_at = utc_timestamp(6)
where id in (?1)
