-- The keys of topic ?1 that have had a free slot since ?3 microseconds after the epoch or later, at most ?2.
select `key`
from {keys} force index (free)
where topic = ?1
    and is_free = 1
    and free_at between timestamp '1970-01-01 00:00:00' + interval ?3 microsecond and utc_timestamp(6)
order by topic, is_free, free_at, `key`
limit ?2
