-- Counts the messages that wait behind a key's head.
--   ?1 topic
--   ?2 key
--   ?3 head
--   ?4 maximum number of messages to count
select count(*)
from (
    select 1
    from {table} force index (waiting)
    where `key` = ?2
        and topic = ?1
        and phase in ('live', 'held')
        and state <> 'processing'
        and not id <=> ?3
    limit ?4
) as behind
