-- Deletes delivered messages: $1 least age in milliseconds, $2 most messages, $3 number of the oldest to leave. Skips
-- locked rows.
delete from {table} as m
where m.id = any (array(
    select o.id
    from {table} as o
    where o.state = 'delivered'
        and o.delivered_at <= now() - $1 * interval '1 millisecond'
    order by o.delivered_at, o.id
    limit $2
    offset $3
    for update skip locked
))
