-- Makes finished messages pending again: ?1 the messages as JSON.
-- An expiry that has passed is removed, or the message would die at once.
-- A checkpoint outlives a delivery if the last plugin version never read it. A replay starts anew.
with clock (now) as materialized (select {now}),
chosen as materialized (
    select f.id, n.value ->> 'frees_dedup_key' as frees_dedup_key, n.value ->> 'after_ms' as after_ms
    from json_each(?1) as n
    cross join {table} as f
    where f.id = n.value ->> 'id'
        and +f.state = n.value ->> 'state'
)
update {table} as m
set state = 'pending',
    attempts = 0,
    lapses = 0,
    lease_id = null,
    delivered_at = null,
    dead_at = null,
    checkpoint = case when m.state = 'delivered' then null else m.checkpoint end,
    reason = case when m.state = 'delivered' then null else m.reason end,
    last_error = case when m.state = 'delivered' then null else m.last_error end,
    history = {history_without_follow_ups},
    dedup_key = case when chosen.frees_dedup_key then null else m.dedup_key end,
    expires_at = case when m.expires_at <= (select now from clock) then null else m.expires_at end,
    available_at = (select now from clock) + chosen.after_ms
from chosen
where m.id = chosen.id
