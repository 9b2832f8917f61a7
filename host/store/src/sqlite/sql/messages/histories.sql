-- The histories of messages, as they are stored: ?1 IDs.
select m.id, coalesce(m.history, '[]') as history
from {table} as m
where m.id in (select value from json_each(?1))
