-- Removes the checkpoints of messages whose lease is still held: ?1 leases as JSON.
update {table} as m
set checkpoint = null
where (m.id, m.lease_id) in (select held.value ->> 'id', held.value ->> 'lease_id' from json_each(?1) as held)
    and m.state = 'processing'
