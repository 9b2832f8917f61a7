-- Deletes delivered or dead messages: ?1 IDs, ?2 minimum age in milliseconds.
-- They may have been replayed since they were listed, so it checks the state and the age again.
-- Skips dead letters that block their key.
delete from {table} as m
where m.id in (select value from json_each(?1))
    and +m.state = '{finished}'
    and m.{finished}_at <= {now} - ?2
    and (m.state <> 'dead' or not exists (select 1 from {keys} as k where k.topic = m.topic and k.key = m.key and k.head = m.id))
