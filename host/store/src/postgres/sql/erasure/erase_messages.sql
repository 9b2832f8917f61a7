-- Deletes finished messages: $1 IDs.
delete from {table} as m
where m.id = any (array(
    select l.id
    from {table} as l
    where l.id = any ($1::uuid[])
        and l.state in ('delivered', 'dead')
    order by l.id
    for update
))
