-- Locks and returns the messages that are still under a lease: ?1 IDs, ?2 lease ID.
-- It doesn't wait for locks. The caller retries instead, since the server can only wait for whole
-- seconds.
select id, lease_id, topic, `key`
from {table} force index (primary)
where id in (?1)
    and lease_id = ?2
    and state = 'processing'
for update nowait
