-- Makes undelivered messages dead and returns them: ?1 ids as JSON, ?2 also those that do not wait, ?3 most messages.
-- A message that is being processed loses its lease. A dead letter is left out of later redrives by topic.
update {table} as m
set state = 'dead',
    lease_id = null,
    reason = 'discarded',
    last_error = 'discarded by a person',
    dead_at = cast(round(unixepoch('now', 'subsec') * 1000) as integer)
where m.id in (
    select l.id
    from {table} as l
    where l.id in (select value from json_each(?1))
        and l.state in ('pending', 'processing', 'held', 'dead')
        and (?2 or l.state in ('pending', 'held'))
        and (l.state <> 'dead' or l.reason is not 'discarded')
    order by l.id
    limit ?3
)
returning id
