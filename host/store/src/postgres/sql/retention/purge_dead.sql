-- Deletes dead letters.
--   $1 minimum age in milliseconds
--   $2 maximum number of messages
--   $3 number of the oldest to skip
-- Skips locked rows, and messages that block their key.
delete from {table} as m
where m.id = any (array(
    select o.id
    from {table} as o
    where o.state = 'dead'
        and o.dead_at <= now() - $1 * interval '1 millisecond'
        and o.id is distinct from (select k.head from {keys} as k where k.topic = o.topic and k.key = o.key)
    order by o.dead_at, o.id
    limit $2
    offset $3
    for update skip locked
))
