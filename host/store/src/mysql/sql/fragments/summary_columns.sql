-- The columns of a message in a list.
lower(insert(insert(insert(insert(hex(m.id), 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-')) as id,
m.topic,
m.`key`,
m.state,
m.attempts,
m.lapses,
m.reason,
m.last_error,
coalesce(timestampdiff(microsecond, '1970-01-01', m.created_at) div 1000, 0) as created_at_ms,
coalesce(timestampdiff(microsecond, '1970-01-01', m.available_at) div 1000, 0) as available_at_ms,
timestampdiff(microsecond, '1970-01-01', m.expires_at) div 1000 as expires_at_ms,
timestampdiff(microsecond, '1970-01-01', m.delivered_at) div 1000 as delivered_at_ms,
timestampdiff(microsecond, '1970-01-01', m.dead_at) div 1000 as dead_at_ms
