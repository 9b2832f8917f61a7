-- Makes held messages pending: ?1 ids as JSON. They are due from now, so keys take turns with each other.
update {table} as m
set state = 'pending', available_at = max(m.available_at, {now})
where m.id in (select value from json_each(?1))
    and m.state = 'held'
