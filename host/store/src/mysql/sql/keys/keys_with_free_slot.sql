-- Returns the keys that have a free slot.
--   ?1 topic
--   ?2 maximum number of keys
--   ?3 the earliest time at which they became free, in microseconds since the epoch
select `key`
from {keys} force index (free)
where topic = ?1
    and is_free = 1
    and free_at between timestamp '1970-01-01 00:00:00' + interval ?3 microsecond and utc_timestamp(6)
order by topic, is_free, free_at, `key`
limit ?2
