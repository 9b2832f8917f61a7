-- Makes redriven messages dead again that have had no attempt since: $1 ids. A message with a key is left if it has the
-- key's turn, or may be getting it just now: its death would block the key.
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
