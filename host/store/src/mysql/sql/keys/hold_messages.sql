-- Holds due messages that have none of their key's slots: ?1 IDs.
-- An expired lease counts, unless it was the first: a follower of a run may never have started.
update {table} force index (primary)
set lapses = least(lapses, 2147483646) + (state = 'processing' and attempts > 1),
    lease_id = null,
    state = 'held'
where id in (?1)
    and phase = 'live'
    and available_at <= utc_timestamp(6)
