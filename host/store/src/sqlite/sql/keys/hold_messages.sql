-- Holds messages that have none of their key's slots: ?1 IDs as JSON.
update {table} as m
set state = 'held',
    -- If the message is still `processing`, its lease has expired.
    lapses = min(m.lapses, 2147483646) + (m.state = 'processing'),
    lease_id = null
where m.id in (select value from json_each(?1))
    and {fits_in_memory}
