-- Returns the free keys of a topic that is not paused, each with the time since which it is free.
--   ?1 topic
--   ?2 maximum number of keys
--   ?3 the earliest time at which they became free, in microseconds since the epoch
select `key`, timestampdiff(microsecond, '1970-01-01', free_at)
from {keys} force index (free)
where topic = ?1
    and is_free = 1
    and free_at between timestamp '1970-01-01 00:00:00' + interval ?3 microsecond and utc_timestamp(6)
    and (select c.paused_at from {control} as c where c.topic = ?1 and c.`key` = '') is null
order by topic, is_free, free_at, `key`
limit ?2
