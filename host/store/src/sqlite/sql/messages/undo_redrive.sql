-- Makes redriven messages dead again that have had no attempt since: ?1 ids. A message with a key is left if it has the
-- key's turn, or may be getting it just now: its death would block the key.
update {table} as m
set state = 'dead',
    dead_at = {now}
where m.id in (select value from json_each(?1))
    and m.state = 'pending'
    and m.attempts = 0
    and m.reason is not null
    and (m.key is null or m.available_at > {now} + 1000)
    and not exists (select 1 from {keys} as k where k.topic = m.topic and k.key = m.key and k.head = m.id)
