-- Lets cancelled messages expire that were delivered: ?1 ids.
update {table} force index (primary)
set expires_at = utc_timestamp(6)
where id in (?1)
    and state = 'delivered'
    and (expires_at <= utc_timestamp(6)) is not true
