-- Dead-letters some messages of a topic that is not UTF-8: ?1 topic as bytes, ?2 error.
update {table}
set state = 'dead',
    lease_id = null,
    dead_at = {now},
    last_error = ?2
where id in (
    select id
    from {table}
    where topic = cast(?1 as text)
        and state in ('pending', 'processing')
    limit 1000
)
