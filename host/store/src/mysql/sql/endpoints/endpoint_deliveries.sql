-- A page of the copies for an endpoint, newest first.
--   ?1 endpoint ID
--   ?2 the last message ID of the previous page
--   ?3 maximum number of messages
--   ?4 tenant
--   ?5 1 for only the failed ones, or else 0
-- The IDs are sorted from the index alone, so only the page's rows are read.
select
    lower(insert(insert(insert(insert(hex(m.id), 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-')) as id,
    json_unquote(json_extract(m.headers, '$."outboxd-original"')) as original_id,
    json_unquote(json_extract(m.headers, '$."outboxd-topic"')) as original_topic,
    concat(json_extract(m.history, concat('$[', greatest(json_length(m.history), 1) - 1, ']'))) as last_entry,
    m.state as state,
    cast(m.attempts as signed) as attempts,
    timestampdiff(microsecond, '1970-01-01', m.created_at) div 1000 as created_at_ms,
    case when m.state = 'pending' or m.state = 'held' and m.available_at > utc_timestamp(6) then
        timestampdiff(microsecond, '1970-01-01', m.available_at) div 1000
    end as next_attempt_at_ms,
    m.reason as reason,
    m.last_error as last_error
from {table} as k force index (waiting)
straight_join {table} as m on m.id = k.id
where k.`key` = ?1
    and k.topic like '%/@endpoints'
    and k.id < unhex(replace(?2, '-', ''))
    and cast(json_unquote(json_extract(m.headers, '$."outboxd-tenant"')) as binary) = ?4
    and (?5 = 0 or m.state <> 'delivered' and coalesce(m.reason <> 'discarded', m.state = 'dead') and not {has_only_waited})
order by k.id desc
limit ?3
