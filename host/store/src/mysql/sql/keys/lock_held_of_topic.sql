-- Locks and returns at most ?2 held messages of topic ?1, which is no longer ordered or limited by
-- key.
select id
from {table} force index (due)
where topic = ?1
    and phase = 'held'
limit ?2
for update skip locked
