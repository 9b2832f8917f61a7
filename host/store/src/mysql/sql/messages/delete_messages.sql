-- Deletes locked messages: ?1 ids.
delete m
from {table} as m force index (primary)
where m.id in (?1)
