-- Locks and returns at most ?2 keys of topic ?1, which is no longer ordered or limited by key.
select `key`
from {keys} force index (primary)
where topic = ?1
limit ?2
for update skip locked
