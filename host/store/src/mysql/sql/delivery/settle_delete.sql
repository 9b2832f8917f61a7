-- Deletes delivered messages that a lease still holds: ?1 ids, ?2 lease id.
delete m
from {table} as m force index (primary)
where m.id in (?1)
    and m.lease_id = ?2
    and m.state = 'processing'
