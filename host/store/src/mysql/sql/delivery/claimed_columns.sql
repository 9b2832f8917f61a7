-- The columns that a claim returns for message m, with the values that lease.sql will write.
--   ?1 lease ID
--   ?2 maximum payload size
--   ?3 whether to read large headers
-- A binary payload is stored encoded, in at most twice its size.
hex(m.id) as id,
m.topic,
m.`key`,
case
    when length(m.payload) <= ?2 then m.payload
    when instr(m.headers, 'outboxd-content-type') > 0 and (length(m.payload) - 12) div 2 <= ?2 then m.payload
end as payload,
length(m.payload) as payload_bytes,
case when length(m.headers) <= if(?3, greatest(?2, {headers_bytes_max}), {large_headers_bytes}) then m.headers end as headers,
coalesce(timestampdiff(microsecond, '1970-01-01', m.created_at) div 1000, 0) as created_at_ms,
hex(?1) as lease_id,
least(m.attempts, 2147483646) + 1 as attempts,
least(m.lapses, 2147483646) + (m.state = 'processing') as lapses,
m.state = 'processing' or m.reason <=> 'lapsed' as lapsed,
coalesce(m.expires_at <= utc_timestamp(6), 0) as expired,
{is_first_attempt} as is_first,
case when json_length(m.history) > 0 then
{last_history_entry}
end as last_entry,
timestampdiff(microsecond, '1970-01-01', m.expires_at) div 1000 as expires_at_ms,
timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000 as now_ms
