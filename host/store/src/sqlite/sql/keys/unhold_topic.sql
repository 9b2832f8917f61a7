-- Makes held messages pending in a topic that is no longer ordered or limited by key.
--   ?1 topic
--   ?2 maximum number of messages
-- A message that becomes pending leaves the index that is read here, so no call reads it twice.
update {table} as m
set state = 'pending'
where m.rowid in (
    select o.rowid
    from {table} as o
    where o.topic = ?1
        and o.state = 'held'
    limit ?2
)
