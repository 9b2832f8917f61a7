-- Holds messages that do not have their turn: ?1 ids as JSON.
update {table} as m
set state = 'held',
    -- A message in processing is under a lease that was lost.
    lapses = min(m.lapses, 2147483646) + (m.state = 'processing'),
    lease_id = null
where m.id in (select value from json_each(?1))
