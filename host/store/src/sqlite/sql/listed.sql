-- Messages with their latest attempts, newest first: ?1 ids, ?2 most characters of an error, ?3 of a payload.
select
    m.id,
    m.topic,
    m.key,
    m.state,
    m.attempts,
    m.lapses,
    m.reason,
    substr(m.last_error, 1, ?2) as last_error,
    m.created_at as created_at_ms,
    m.available_at as available_at_ms,
    m.expires_at as expires_at_ms,
    cast(m.delivered_at as integer) as delivered_at_ms,
    cast(m.dead_at as integer) as dead_at_ms,
    json_remove(m.history -> '$[#-1]', '$.error', '$.response') as latest,
    case when ?3 > 0 then substr(m.payload, 1, ?3) end as payload_start
from {table} as m
where m.id in (select value from json_each(?1))
order by m.id desc
