-- Makes redriven messages dead letters again, unless they have had an attempt since: ?1 IDs.
-- A message is skipped if it is the head of its key or may be about to become it, because a dead
-- head would block the key.
update {table} as m force index (primary)
set state = 'dead',
    dead_at = utc_timestamp(6)
where m.id in (?1)
    and m.state = 'pending'
    and m.attempts = 0
    and m.reason is not null
    and (m.`key` is null or m.available_at > utc_timestamp(6) + interval 1 second)
    and not exists (select 1 from {keys} as k where k.topic = m.topic and k.`key` = m.`key` and k.head = m.id)
