-- Says whether each message is discarded, and whether four messages are held for its key: ?1 IDs as JSON.
select
    m.id,
    (m.state = 'dead' and m.reason = 'discarded') is true,
    (select h.id from {table} as h where h.topic = m.topic and h.key = m.key and h.state = 'held' limit 1 offset 3) is not null
from {table} as m
where m.id in (select value from json_each(?1))
