-- Lets cancelled messages expire that were delivered: ?1 ids.
update {table} as m
set expires_at = {now}
where m.id in (select value from json_each(?1))
    and +m.state = 'delivered'
    and (m.expires_at <= {now}) is not true
