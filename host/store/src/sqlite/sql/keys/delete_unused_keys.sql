-- Deletes the keys that have no held message, in a topic that is no longer ordered or limited by
-- key.
--   ?1 topic
--   ?2 maximum number of keys
delete from {keys} as k
where k.rowid in (
    select f.rowid
    from {keys} as f
    where f.topic = ?1
        and not exists (
            select 1
            from {table} as o
            where o.topic = f.topic
                and o.key = f.key
                and o.state = 'held'
        )
    limit ?2
)
