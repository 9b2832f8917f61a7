-- Counts a sample of a topic's unfinished messages, and those of one key among them: ?1 topic, ?2 key, ?3 most pending
-- messages. A key's head may be a dead letter that blocks it. One statement sees a message in exactly one of its states.
select count(*), count(case when sample.`key` = ?2 then 1 end)
from (
    select * from (select m.`key` from {table} as m force index (due) where m.topic = ?1 and m.phase = _binary 'live' order by m.available_at limit ?3) as live
    union all
    select * from (select m.`key` from {table} as m force index (due) where m.topic = ?1 and m.phase = _binary 'held' limit 1) as any_held
    union all
    select * from (select m.`key` from {table} as m force index (waiting) where m.topic = ?1 and m.`key` = ?2 and m.phase = _binary 'held' limit 1) as own_held
    union all
    select * from (select k.`key` from {keys} as k where k.topic = ?1 and k.head is not null limit 1) as any_head
    union all
    select k.`key` from {keys} as k where k.topic = ?1 and k.`key` = ?2 and k.head is not null
) as sample
