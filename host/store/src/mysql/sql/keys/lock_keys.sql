-- Locks keys and returns them.
--   ?1 topic
--   ?2 keys
--   ?3 "skip locked" or nothing
select `key`, hex(head) as head, turns, timestampdiff(microsecond, '1970-01-01', free_at) div 1000 as free_at, failures, cause,
    timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000 as now
from {keys} force index (primary)
where topic = ?1
    and `key` in (?2)
for update ?3
