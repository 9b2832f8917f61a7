-- Extends leases that are still held and returns them.
--   ?1 IDs and lease IDs as JSON
--   ?2 lease in milliseconds
update {table} as m
set available_at = {now} + ?2
from json_each(?1) as held
where m.id = held.value ->> 'id'
    and m.lease_id = held.value ->> 'lease_id'
    and m.state = 'processing'
returning id, lease_id
