-- Dead-letters undelivered messages and returns their IDs.
--   ?1 IDs as JSON
--   ?2 the states that they may be in
--   ?3 maximum number of messages
-- A message in flight loses its lease. A replay that has had no attempt is undone instead.
update {table} as m
set state = case when {is_waiting_replay} then 'delivered' else 'dead' end,
    reason = case when {is_waiting_replay} then null else 'discarded' end,
    last_error = case when {is_waiting_replay} then null else 'discarded by an operator' end,
    dead_at = case when {is_waiting_replay} then null else {now} end,
    delivered_at = case when {is_waiting_replay} then history ->> '$[#-1].at_ms' else delivered_at end,
    attempts = case when {is_waiting_replay} then history ->> '$[#-1].attempt' else attempts end,
    lease_id = null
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
