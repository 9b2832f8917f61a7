-- The histories of messages, as they are stored: ?1 IDs.
select hex(m.id), coalesce(m.history, '[]') as history
from {table} as m force index (primary)
where m.id in (?1)
