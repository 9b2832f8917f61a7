-- The dedup keys of messages: $1 IDs.
select m.dedup_key::text
from {table} as m
where m.id = any ($1::uuid[])
    and m.dedup_key is not null
