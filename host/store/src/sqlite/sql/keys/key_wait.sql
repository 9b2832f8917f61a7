-- The head of a key, the cause of its last pause, and the milliseconds until that ends.
--   ?1 topic
--   ?2 key
select k.head, k.cause, k.free_at - {now}
from {keys} as k
where k.topic = ?1
    and k.key = ?2
