-- Messages with their latest attempts, newest first.
--   ?1 IDs
--   ?2 maximum number of characters of an error
--   ?3 maximum number of characters of a payload
select
    {summary_columns},
    cast(json_remove(
        json_extract(m.history, concat('$[', greatest(json_length(m.history), 1) - 1, ']')), '$.error', '$.response', '$.exchanges'
    ) as char) as latest,
    m.payload_start
from (
    select
        id, topic, `key`, state, attempts, lapses, reason, left(last_error, ?2) as last_error,
        created_at, available_at, expires_at, delivered_at, dead_at, history, left(payload, ?3) as payload_start
    from {table} force index (primary)
    where id in (?1)
) as m
order by m.id desc
