-- The history of a message as it is stored: ?1 id.
select coalesce(m.history, '[]') as history
from {table} as m
where m.id = ?1
