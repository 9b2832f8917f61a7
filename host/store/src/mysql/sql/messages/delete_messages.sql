-- Deletes messages that are already locked: ?1 IDs.
delete m
from {table} as m force index (primary)
where m.id in (?1)
