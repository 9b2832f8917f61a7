-- Pauses key $2 of topic $1 for $3 milliseconds, and takes its slot from a head that is due but not
-- claimed.
with unclaimed as materialized (
    select m.id
    from {table} as m
    where m.id = (select k.head from {keys} as k where k.topic = $1 and k.key = $2)
        and m.state || '' = 'pending'
        and m.available_at <= now()
    for update skip locked
)
insert into {keys} as k (topic, key, free_at)
values ($1, $2, now() + $3 * interval '1 millisecond')
on conflict (topic, key) do update
set free_at = greatest(k.free_at, excluded.free_at),
    cause = null,
    head = nullif(k.head, (select id from unclaimed))
