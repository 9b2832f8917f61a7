-- Makes held messages pending: ?1 IDs as JSON.
-- They are due from now, so that keys take turns.
update {table} as m
set state = 'pending', available_at = max(m.available_at, {now})
where m.id in (select value from json_each(?1))
    and m.state = 'held'
    and {fits_in_memory}
