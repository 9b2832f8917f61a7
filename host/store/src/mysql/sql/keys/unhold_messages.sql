-- Makes held messages pending: ?1 ids. They are due from now, so keys take turns with each other.
update {table} force index (primary)
set state = 'pending', available_at = greatest(available_at, utc_timestamp(6))
where id in (?1)
    and state = 'held'
