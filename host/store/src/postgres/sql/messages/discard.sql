-- Dead-letters undelivered messages and returns their IDs.
--   $1 IDs
--   $2 the states that they may be in
--   $3 maximum number of messages
-- A message in flight loses its lease. A replay that has had no attempt is undone instead.
update {table} as m
set state = case when {is_waiting_replay} then 'delivered' else 'dead' end,
    reason = case when {is_waiting_replay} then null else 'discarded' end,
    last_error = case when {is_waiting_replay} then null else 'discarded by an operator' end,
    dead_at = case when {is_waiting_replay} then null else now() end,
    delivered_at = case when {is_waiting_replay} then to_timestamp((history -> -1 ->> 'at_ms')::bigint / 1e3) else delivered_at end,
    attempts = case when {is_waiting_replay} then (history -> -1 ->> 'attempt')::integer else attempts end,
    lease_id = null
where m.id = any (array(
    select l.id
    from {table} as l
    where l.id = any ($1::uuid[])
        and l.state = any ($2::text[])
        and (l.state <> 'dead' or l.reason is distinct from 'discarded')
    order by l.id
    limit $3
    for update
))
    and m.state in ('pending', 'processing', 'held', 'dead')
returning m.id
