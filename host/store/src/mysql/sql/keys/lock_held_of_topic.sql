-- Locks held messages of topic ?1 and returns them, at most ?2.
select id
from {table} force index (due)
where topic = ?1
    and phase = 'held'
limit ?2
for update skip locked
