-- The first pending and the first held message of each key.
--   ?1 topic
--   ?2 keys
--   ?3 whether to look for a second pending message
select
    k.`key`,
    (
        select o.id
        from {table} as o force index (waiting)
        where o.`key` = k.`key` and o.topic = k.topic and o.phase = _binary 'live' and o.state = 'pending'
        order by o.`key`, o.topic, o.phase, o.seq
        limit 1
    ) as pending,
    (
        select o.id
        from {table} as o force index (waiting)
        where o.`key` = k.`key` and o.topic = k.topic and o.phase = _binary 'held'
        order by o.`key`, o.topic, o.phase, o.seq
        limit 1
    ) as held,
    ?3 and (
        select o.id
        from {table} as o force index (waiting)
        where o.`key` = k.`key` and o.topic = k.topic and o.phase = _binary 'live' and o.state = 'pending'
        order by o.`key`, o.topic, o.phase, o.seq
        limit 1 offset 1
    ) is not null as has_second
from {keys} as k force index (primary)
where k.topic = ?1
    and k.`key` in (?2)
