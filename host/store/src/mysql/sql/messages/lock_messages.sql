-- Locks messages and returns them.
--   ?1 IDs
--   ?2 the states that they may be in
--   ?3 "skip locked" or nothing
select id, topic, `key`
from {table} force index (primary)
where id in (?1)
    and state in (?2)
for update ?3
