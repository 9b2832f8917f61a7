-- A page of the copies for an endpoint, newest first.
--   $1 endpoint ID
--   $2 the last message ID of the previous page
--   $3 maximum number of messages
--   $4 tenant
--   $5 1 for only the failed ones, or else 0
select
    m.id::text as id,
    m.headers ->> 'outboxd-original' as original_id,
    m.headers ->> 'outboxd-topic' as original_topic,
    (m.history -> -1)::text as last_entry,
    m.state::text as state,
    m.attempts::bigint as attempts,
    coalesce(floor(extract(epoch from m.created_at) * 1000)::bigint, 0) as created_at_ms,
    case when m.state = 'pending' or m.state = 'held' and m.available_at > now() then
        case when isfinite(m.available_at) then floor(extract(epoch from m.available_at) * 1000)::bigint else 0 end
    end as next_attempt_at_ms,
    m.reason::text as reason,
    m.last_error::text as last_error
from {table} as m
where m.topic like '%/@endpoints'
    and m.key = $1
    and m.id::text < $2
    -- The planner would guess that a plain comparison leaves few rows, and read and sort them all.
    and coalesce(m.headers ->> 'outboxd-tenant' = $4, false)
    and ($5::bigint = 0 or m.state <> 'delivered' and coalesce(m.reason <> 'discarded', m.state = 'dead') and not {has_only_waited})
order by m.id::text desc
limit $3
