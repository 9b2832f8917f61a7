-- Holds messages that have none of their key's slots: ?1 IDs as JSON.
update {table} as m
set state = 'held',
    -- An expired lease counts, unless it was the first: a follower of a run may never have started.
    lapses = min(m.lapses, 2147483646) + (m.state = 'processing' and m.attempts > 1),
    lease_id = null
where m.id in (select value from json_each(?1))
    and {fits_in_memory}
