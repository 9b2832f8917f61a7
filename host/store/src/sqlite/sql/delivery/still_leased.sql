-- Returns the leases that are still held, and whether their messages have a key.
--   ?1 IDs and lease IDs as JSON
-- It runs before a settle, in the same transaction, because a settle ends leases and RETURNING has
-- only the new values of a row.
select m.id, m.lease_id, m.key is not null as keyed
from json_each(?1) as held
cross join {table} as m
where m.id = held.value ->> 'id'
    and m.lease_id = held.value ->> 'lease_id'
    and m.state = 'processing'
