-- Deletes completed cancellations: ?1 topic, ?2 their keys.
-- With `force index` this would be a multiple-table delete, which on MariaDB waits for the topic's
-- uncommitted cancellations.
delete from {control}
where topic = ?1
    and `key` in (?2)
