-- Reads locked messages for a claim: ?1 claimed_columns.sql, ?2 IDs.
select ?1
from {table} as m force index (primary)
where m.id in (?2)
