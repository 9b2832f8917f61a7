-- The columns of undelivered messages that stats.sql and topic_waits.sql need.
--   ?1 index
--   ?2 condition
-- The time of the last failure is taken from the history.
select
    m.id, m.topic, m.phase, m.state, m.attempts, m.reason, m.available_at,
    case when m.last_error is not null then
        cast(concat(lpad(coalesce(json_extract({last_history_entry}, '$.at_ms'), 0), 20, '0'), hex(m.id)) as binary(52))
    end as failed_last,
    {failing_since} as failing_since_ms
from {table} as m force index (?1)
where ?2
