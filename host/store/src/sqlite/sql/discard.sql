-- Makes undelivered messages dead and returns them: ?1 ids as JSON, ?2 the states that they may be in, ?3 most messages.
-- A message that is being processed loses its lease.
update {table} as m
set state = 'dead',
    lease_id = null,
    reason = 'discarded',
    last_error = 'discarded by a person',
    dead_at = {now}
where m.id in (
    select l.id
    from {table} as l
    where l.id in (select value from json_each(?1))
        and +l.state in (select value from json_each(?2))
        and (l.state <> 'dead' or l.reason is not 'discarded')
    order by l.id
    limit ?3
)
returning id
