-- Deletes delivered messages.
--   ?1 minimum age in milliseconds
--   ?2 maximum number of messages
--   ?3 number of the oldest to skip
delete from {table} as m
where m.id in (
    select o.id
    from {table} as o
    where o.state = 'delivered'
        and o.delivered_at <= {now} - ?1
    order by o.delivered_at, o.id
    limit ?2
    offset ?3
)
