-- The head of a key, the cause of its last pause, and the milliseconds until that ends.
--   ?1 topic
--   ?2 key
select hex(head), cause, timestampdiff(microsecond, utc_timestamp(6), free_at) div 1000
from {keys}
where topic = ?1
    and `key` = ?2
