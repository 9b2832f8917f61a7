-- Deletes completed cancellations: ?1 topic, ?2 their keys.
delete from {control}
where topic = ?1
    and key in (select value from json_each(?2))
