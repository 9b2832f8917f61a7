-- Deletes the keys that have no message with a slot or waiting for one: ?1 keys, of any topic.
delete from {keys} as k
where k.key in (select value from json_each(?1))
    and k.head is null
    and coalesce(json_array_length(k.turns), 0) = 0
    and not exists (select 1 from {table} as m where m.topic = k.topic and m.key = k.key and m.state in ('pending', 'held'))
