-- Deletes cancelled messages that are neither in flight nor delivered: $1 IDs.
delete from {table} as m
where m.id = any (array(
    select l.id
    from {table} as l
    where l.id = any ($1::uuid[])
        and l.state <> 'delivered'
        and (l.state <> 'processing' or l.available_at <= now())
    for update skip locked
))
