-- Locks keys of topic ?1 and returns them, at most ?2.
select `key`
from {keys} force index (primary)
where topic = ?1
limit ?2
for update skip locked
