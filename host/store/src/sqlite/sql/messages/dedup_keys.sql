-- The dedup keys of messages: ?1 IDs.
select m.dedup_key
from {table} as m
where m.id in (select value from json_each(?1))
    and +m.dedup_key is not null
