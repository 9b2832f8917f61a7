-- Makes held messages pending: ?1 IDs. They are due from now, so that keys take turns.
update {table} force index (primary)
set state = 'pending', available_at = greatest(available_at, utc_timestamp(6))
where id in (?1)
    and state = 'held'
