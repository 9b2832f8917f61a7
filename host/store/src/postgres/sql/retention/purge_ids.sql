-- Deletes delivered or dead messages: $1 IDs, $2 minimum age in milliseconds.
-- They may have been replayed since they were listed, so it checks the state and the age again.
-- Skips dead letters that block their key.
delete from {table} as m
where m.id = any (array(
    select o.id
    from {table} as o
    where o.id = any ($1::uuid[])
        and o.state || '' = '{finished}'
        and o.{finished}_at <= now() - $2 * interval '1 millisecond'
        and (o.state <> 'dead' or o.id is distinct from (select k.head from {keys} as k where k.topic = o.topic and k.key = o.key))
    for update skip locked
))
