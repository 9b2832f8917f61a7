-- Deletes dead letters.
--   ?1 minimum age in milliseconds
--   ?2 maximum number of messages
--   ?3 number of the oldest to skip
-- Skips messages that block their key.
delete from {table} as m
where m.id in (
    select o.id
    from {table} as o
    where o.state = 'dead'
        and o.dead_at <= {now} - ?1
        and not exists (select 1 from {keys} as k where k.topic = o.topic and k.key = o.key and k.head = o.id)
    order by o.dead_at, o.id
    limit ?2
    offset ?3
)
