-- The key of message m, and the columns that a claim needs to plan that key.
m.`key`,
hex(m.id) as id,
coalesce(timestampdiff(microsecond, '1970-01-01', m.available_at), 0) as due_us,
m.seq,
m.state,
m.available_at <= utc_timestamp(6) as is_due,
{is_first_attempt} as is_first,
m.reason is null as is_new,
(m.expires_at <= utc_timestamp(6)) is true as is_expired,
least(m.lapses, 2147483646) + (m.state = 'processing') as lapses,
not ({not_cancelled}) as is_barred,
length(m.headers) > {large_headers_bytes} as has_large_headers
