-- Deletes delivered messages.
--   $1 minimum age in milliseconds
--   $2 maximum number of messages
--   $3 number of the oldest to skip
-- Skips locked rows.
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
