-- Finds a message that claims skip because of its size, among a topic's oldest: ?1 topic.
select m.id, octet_length(m.payload) + octet_length(m.headers)
from (
    select o.rowid as place
    from {table} as o
    where o.topic = ?1 and o.state in ('pending', 'processing')
    order by o.available_at, o.id
    limit 10
) as oldest
cross join {table} as m
where m.rowid = oldest.place and not ({fits_in_memory})
limit 1
