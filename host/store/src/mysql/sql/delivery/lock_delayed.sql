-- Locks the pending messages that have not moved and are not locked: ?1 ids, ?2 their due times in microseconds.
select id
from {table} force index (primary)
where id in (?1)
    and state = 'pending'
    and timestampdiff(microsecond, '1970-01-01', available_at) = cast(elt(field(id, ?1), ?2) as signed)
for update skip locked
