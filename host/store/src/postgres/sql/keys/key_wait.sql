-- The head of a key, the cause of its last pause, and the milliseconds until that ends.
--   $1 topic
--   $2 key
select k.head::text, k.cause, (extract(epoch from k.free_at - clock_timestamp()) * 1000)::bigint
from {keys} as k
where k.topic = $1
    and k.key = $2
