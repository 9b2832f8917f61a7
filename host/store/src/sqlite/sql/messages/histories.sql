-- Histories as they are stored: ?1 ids.
select m.id, coalesce(m.history, '[]') as history
from {table} as m
where m.id in (select value from json_each(?1))
