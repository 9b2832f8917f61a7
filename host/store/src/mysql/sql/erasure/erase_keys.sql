-- Deletes the keys that have no message with a slot or waiting for one: ?1 keys, of any topic.
delete k
from {keys} as k
where k.`key` in (?1)
    and k.head is null
    and json_length(k.turns) = 0
    and not exists (
        select 1 from {table} as m force index (waiting) where m.`key` = k.`key` and m.topic = k.topic and m.phase in ('live', 'held')
    )
