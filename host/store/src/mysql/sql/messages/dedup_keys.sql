-- The dedup keys of messages: ?1 IDs.
select m.dedup_key
from {table} as m force index (primary)
where m.id in (?1)
    and m.dedup_key is not null
