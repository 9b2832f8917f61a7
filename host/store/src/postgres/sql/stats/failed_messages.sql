-- Says whether each message is discarded, and whether four messages are held for its key: $1 IDs.
select
    m.id::text,
    (m.state = 'dead' and m.reason = 'discarded') is true,
    exists (select from only {table} as h where h.topic = m.topic and h.key = m.key and h.state = 'held' offset 3)
from only {table} as m
where m.id = any ($1::uuid[])
