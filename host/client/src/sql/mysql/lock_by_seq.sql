-- Returns a row if the message with this seq still exists. Its index entry never changes, so the lock delays only its deletion.
-- If the last entry of the index was deleted, however, the lock blocks every publisher.
select 1
from {table} force index (published)
where seq = ?
limit 1
lock in share mode
