-- The columns of a message in a list, except last_error, which some statements shorten.
m.id,
m.topic,
m.key,
m.state,
m.attempts,
m.lapses,
m.reason,
m.created_at as created_at_ms,
m.available_at as available_at_ms,
m.expires_at as expires_at_ms,
cast(m.delivered_at as integer) as delivered_at_ms,
cast(m.dead_at as integer) as dead_at_ms
