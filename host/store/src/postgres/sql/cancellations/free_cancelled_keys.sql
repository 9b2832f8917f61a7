-- Frees the keys whose head was cancelled, unless a new message of the key has the same ID.
--   $1 topics
--   $2 IDs
-- The keys are locked in the same order as by a settle.
with locked as materialized (
    select k.topic, k.key, k.free_at
    from {keys} as k
    where k.topic = any ($1::text[])
        and k.head = any ($2::uuid[])
        and (select 1 from {table} as m where m.id = k.head and m.topic = k.topic and m.key = k.key and m.state <> 'delivered') is null
    order by k.topic, k.key
    for no key update
)
insert into {keys} (topic, key, free_at)
select l.topic, l.key, greatest(l.free_at, now())
from locked as l
on conflict (topic, key) do update
set head = null,
    free_at = excluded.free_at
