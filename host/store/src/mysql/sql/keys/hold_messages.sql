-- Holds due messages that do not have their turn: ?1 ids. A message in processing is under a lease that was lost.
update {table} force index (primary)
set lapses = least(lapses, 2147483646) + (state = 'processing'),
    lease_id = null,
    state = 'held'
where id in (?1)
    and phase = 'live'
    and available_at <= utc_timestamp(6)
