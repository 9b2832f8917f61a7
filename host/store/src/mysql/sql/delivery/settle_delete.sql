-- Deletes delivered messages that are still under a lease: ?1 IDs, ?2 lease ID.
delete m
from {table} as m force index (primary)
where m.id in (?1)
    and m.lease_id = ?2
    and m.state = 'processing'
