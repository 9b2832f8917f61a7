-- Frees the keys whose head was cancelled, unless a new message of the key has the same ID.
--   ?1 topics
--   ?2 IDs
update {keys} as k
set head = null,
    free_at = max(free_at, {now})
where topic in (select value from json_each(?1))
    and head in (select value from json_each(?2))
    and not exists (select 1 from {table} as m where m.id = k.head and m.topic = k.topic and m.key = k.key and m.state <> 'delivered')
