-- Deletes delivered or dead messages: ?1 IDs, ?2 minimum age in milliseconds.
-- They may have been replayed since they were listed, so it checks the state and the age again.
-- Skips dead letters that block their key.
delete m
from {table} as m force index (primary)
where m.id in (?1)
    and m.state = '{finished}'
    and m.ended_at <= utc_timestamp(6) - interval ?2 * 1000 microsecond
    and (m.state <> 'dead' or not m.id <=> (select k.head from {keys} as k where k.topic = m.topic and k.`key` = m.`key`))
