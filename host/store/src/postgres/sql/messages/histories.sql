-- The histories of messages, as they are stored: $1 IDs.
select m.id::text, coalesce(m.history::text, '[]') as history
from {table} as m
where m.id = any ($1::uuid[])
