-- Messages with their latest attempts, newest first: ?1 summary.sql, ?2 ids, ?3 most characters of an error, ?4 of a
-- payload.
select
    ?1,
    cast(json_remove(
        json_extract(m.history, concat('$[', greatest(json_length(m.history), 1) - 1, ']')), '$.error', '$.response'
    ) as char) as latest,
    m.payload_start
from (
    select
        id, topic, `key`, state, attempts, lapses, reason, left(last_error, ?3) as last_error,
        created_at, available_at, expires_at, delivered_at, dead_at, history, left(payload, ?4) as payload_start
    from {table} force index (primary)
    where id in (?2)
) as m
order by m.id desc
