-- The part of settle.sql for messages that stay in the table and have no key's slot. It returns the
-- leases that were held.
--   $1 IDs
--   $2 lease IDs
--   $3 states
--   $4 milliseconds until they are due again
--   $5 reasons
--   $6 errors
--   $7 history entries
--   $8 the topics of those that have a key
-- If one of those topics has rows in the keys table, because it was ordered or limited earlier, this
-- writes nothing.
update {table} as m
set state = s.state,
    available_at = case when s.state = 'pending' then now() + s.after_ms * interval '1 millisecond' else m.available_at end,
    lease_id = null,
    lapses = 0,
    reason = s.reason,
    last_error = s.error,
    delivered_at = case when s.state = 'delivered' then now() end,
    dead_at = case when s.state = 'dead' then now() end,
    history = {next_history}
from unnest($1::uuid[], $2::uuid[], $3::text[], $4::bigint[], $5::text[], $6::text[], $7::text[])
    as s (id, lease_id, state, after_ms, reason, error, entry)
where m.id = any ($1::uuid[])
    and m.id = s.id
    and m.lease_id = s.lease_id
    and m.state || '' = 'processing'
    and (select 1 from {keys} as k where k.topic = any ($8::text[]) limit 1) is null
returning s.id, s.lease_id
