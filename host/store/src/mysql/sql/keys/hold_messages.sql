-- Holds due messages that have none of their key's slots: ?1 IDs.
-- If one is still `processing`, its lease has expired, which is counted.
update {table} force index (primary)
set lapses = least(lapses, 2147483646) + (state = 'processing'),
    lease_id = null,
    state = 'held'
where id in (?1)
    and phase = 'live'
    and available_at <= utc_timestamp(6)
