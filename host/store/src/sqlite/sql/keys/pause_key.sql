-- Pauses key ?2 of topic ?1 for ?3 milliseconds, and takes its slot from a head that is due but not
-- claimed.
insert into {keys} as k (topic, key, free_at)
values (?1, ?2, {now} + ?3)
on conflict (topic, key) do update
set free_at = max(k.free_at, excluded.free_at),
    cause = null,
    head = nullif(k.head, (select m.id from {table} as m where m.id = k.head and m.state = 'pending' and m.available_at <= {now}))
