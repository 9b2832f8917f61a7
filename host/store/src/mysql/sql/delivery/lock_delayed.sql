-- Locks and returns delayed messages, unless their due time has changed or they are locked.
--   ?1 IDs
--   ?2 their expected due times in microseconds
select id
from {table} force index (primary)
where id in (?1)
    and state = 'pending'
    and timestampdiff(microsecond, '1970-01-01', available_at) = cast(elt(field(id, ?1), ?2) as signed)
for update skip locked
