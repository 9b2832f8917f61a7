-- A page of the copies for an endpoint, newest first.
--   ?1 endpoint ID
--   ?2 the last message ID of the previous page
--   ?3 maximum number of messages
--   ?4 tenant
--   ?5 1 for only the failed ones, or else 0
select
    m.id,
    cast(m.headers ->> 'outboxd-original' as text) as original_id,
    cast(m.headers ->> 'outboxd-topic' as text) as original_topic,
    m.history -> '$[#-1]' as last_entry,
    m.state as state,
    m.attempts as attempts,
    cast(m.created_at as integer) as created_at_ms,
    case when m.state = 'pending' or m.state = 'held' and m.available_at > {now} then cast(m.available_at as integer) end as next_attempt_at_ms,
    m.reason as reason,
    m.last_error as last_error
from {table} as m
where m.topic glob '*/@endpoints'
    and m.key = ?1
    and m.id < ?2
    and m.headers ->> 'outboxd-tenant' = ?4
    and (?5 = 0 or m.state <> 'delivered' and coalesce(m.reason <> 'discarded', m.state = 'dead') and not {has_only_waited})
order by m.id desc
limit ?3
