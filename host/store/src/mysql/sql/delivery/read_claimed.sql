-- Reads a locked message again: ?1 claimed_columns.sql, ?2 ID.
select ?1
from {table} as m force index (primary)
where m.id = ?2
