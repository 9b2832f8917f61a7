-- Locks and returns the cancelled messages that are neither in flight nor delivered: ?1 IDs.
-- delete_messages.sql then deletes them, in the same transaction.
select id
from {table} force index (primary)
where id in (?1)
    and state <> 'delivered'
    and (state <> 'processing' or available_at <= utc_timestamp(6))
for update skip locked
