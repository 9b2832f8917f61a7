-- Returns a row if the message with this seq still exists. Its index entry never changes, so the lock delays only its deletion.
-- If the last entry of the index was deleted, however, the lock blocks every publisher.
-- Before MySQL 8.0.22 the lock needs privileges that a producer lacks.
select 1
from {table} force index (published)
where seq = ?
limit 1
/*!80022 lock in share mode */ /*M! lock in share mode */
