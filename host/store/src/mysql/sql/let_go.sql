-- Makes held messages pending: ?1 ids.
update {table} force index (primary)
set state = 'pending'
where id in (?1)
    and state = 'held'
