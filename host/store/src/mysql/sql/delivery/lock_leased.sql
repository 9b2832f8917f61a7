-- Locks the messages that a lease still holds and returns them: ?1 ids, ?2 lease id. The caller does the waiting, since
-- the server can only wait for whole seconds.
select id, lease_id, topic, `key`
from {table} force index (primary)
where id in (?1)
    and lease_id = ?2
    and state = 'processing'
for update nowait
