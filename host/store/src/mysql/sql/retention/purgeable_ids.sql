-- Returns the IDs of the messages to purge.
--   ?1 state
--   ?2 minimum age in milliseconds
--   ?3 maximum number of messages
--   ?4 number of the oldest to skip
-- Skips dead letters that block their key.
select o.id
from {table} as o force index (ended)
where o.phase = ?1
    and o.ended_at <= utc_timestamp(6) - interval ?2 * 1000 microsecond
    and (?1 = 'delivered' or not o.id <=> (select k.head from {keys} as k where k.topic = o.topic and k.`key` = o.`key`))
order by o.phase, o.ended_at, o.id
limit ?3
offset ?4
