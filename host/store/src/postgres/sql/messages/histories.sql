-- Histories as they are stored: $1 ids.
select m.id::text, coalesce(m.history::text, '[]') as history
from {table} as m
where m.id = any ($1::uuid[])
