-- The IDs of a key's first waiting messages. The index leads to one phase at a time.
--   ?1 topic
--   ?2 key
--   ?3 'live' for pending messages, or 'held'
--   ?4 maximum number of messages
(select m.`key`, m.id
from {table} as m force index (waiting)
where m.`key` = ?2
    and m.topic = ?1
    and m.phase = ?3
    and m.state <> 'processing'
order by m.`key`, m.topic, m.phase, m.seq
limit ?4)
