-- Samples a topic's unfinished messages, to find out whether a key has any. Returns the size of the
-- sample, and how many messages in it have the key.
--   ?1 topic
--   ?2 key
--   ?3 maximum number of pending messages to read
--   ?4 the ID that the messages must precede
-- The key's head counts too, since it may be a dead letter that blocks the key. All parts are in
-- one statement, so that it sees each message in exactly one state.
select count(*), count(case when sample.is_of_key then 1 end)
from (
    select * from (
        select m.`key` = ?2 as is_of_key
        from {table} as m force index (due)
        where m.topic = ?1 and m.phase = _binary 'live' and m.id < ?4
        order by m.available_at
        limit ?3
    ) as live
    union all
    select * from (
        select true from {table} as m force index (waiting) where m.topic = ?1 and m.`key` = ?2 and m.phase = _binary 'held' and m.id < ?4 limit 1
    ) as held
    union all
    select true from {keys} as k where k.topic = ?1 and k.`key` = ?2 and k.head < ?4
) as sample
