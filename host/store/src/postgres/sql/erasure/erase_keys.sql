-- Deletes the keys that have no message with a slot or waiting for one: $1 keys, of any topic.
-- A key that was written since the statement began has another ctid, and stays.
delete from {keys}
where ctid = any (array(
    select k.ctid
    from {keys} as k
    where k.key = any ($1::text[])
        and k.head is null
        and coalesce(cardinality(k.turns), 0) = 0
        and not exists (select from {table} as m where m.topic = k.topic and m.key = k.key and m.state in ('pending', 'held'))
    for update skip locked
))
