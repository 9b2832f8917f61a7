-- Returns a row if the message with this id still exists. The lock covers no gap, but relays skip the message until the commit.
-- `holder.sql` stops choosing it once the message is overdue, or overlapping duplicates could postpone the message forever.
-- MariaDB's snapshot isolation would fail the transaction if a relay has claimed the message since the snapshot.
-- Before MySQL 8.0.22 the lock needs privileges that a producer lacks.
/*M!110602 set statement innodb_snapshot_isolation = off for */
select 1
from {table} force index (primary)
where id = ?
/*!80022 lock in share mode */ /*M! lock in share mode */
