-- Says whether each message is discarded, and whether four messages are held for its key: ?1 IDs.
select
    hex(m.id),
    (m.state = 'dead' and m.reason = 'discarded') is true,
    (select h.seq from {table} as h force index (waiting) where h.`key` = m.`key` and h.topic = m.topic and h.phase = 'held' limit 1 offset 3) is not null
from {table} as m force index (primary)
where m.id in (?1)
