-- Makes finished messages pending again: $1 IDs, $2 the messages as JSON.
-- An expiry that has passed is removed, or the message would die at once.
-- A checkpoint outlives a delivery if the last plugin version never read it. A replay starts anew.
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
    dedup_key = case when n.frees_dedup_key then null else m.dedup_key end,
    expires_at = case when m.expires_at <= now() then null else m.expires_at end,
    available_at = now() + n.after_ms * interval '1 millisecond'
from json_to_recordset($2::text::json) as n (id uuid, state text, frees_dedup_key boolean, after_ms bigint)
where m.id = any ($1::uuid[])
    and m.id = n.id
    and m.state || '' = n.state
