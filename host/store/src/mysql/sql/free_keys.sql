-- The keys of topic ?1 that have a free turn, at most ?2.
select `key`
from {keys} force index (free)
where topic = ?1
    and is_free = 1
    and free_at <= utc_timestamp(6)
order by topic, is_free, free_at, `key`
limit ?2
