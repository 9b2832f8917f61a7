-- Makes redriven messages dead letters again, unless they have had an attempt since: $1 IDs.
-- A message is skipped if it is the head of its key or may be about to become it, because a dead
-- head would block the key.
update {table} as m
set state = 'dead',
    dead_at = now()
where m.id = any (array(
    select p.id
    from {table} as p
    where p.id = any ($1::uuid[])
        and p.state = 'pending'
        and p.attempts = 0
        and p.reason is not null
        and (p.key is null or p.available_at > now() + interval '1 second')
        and not exists (select from {keys} as k where k.topic = p.topic and k.key = p.key and k.head = p.id)
    for update skip locked
))
