-- The columns that a claim returns for a message.
--   ?3 lease in milliseconds
--   ?4 maximum payload size
id,
topic,
key,
case
    when octet_length(payload) <= ?4 then cast(payload as blob)
    -- A binary payload is stored encoded, in at most twice its size.
    when instr(headers, 'outboxd-content-type') > 0 and (octet_length(payload) - 12) / 2 <= ?4 then cast(payload as blob)
end as payload,
octet_length(payload) as payload_bytes,
case when octet_length(headers) <= max(?4, {headers_bytes_max}) then headers end as headers,
created_at as created_at_ms,
lease_id,
attempts,
lapses,
reason is 'lapsed' as lapsed,
coalesce(expires_at <= {now}, 0) as expired,
{is_first_attempt} as is_first,
case when history <> '[]' and json_valid(history) then json_remove(history -> '$[#-1]', '$.exchanges') end as last_entry,
cast(expires_at as integer) as expires_at_ms,
available_at - ?3 as now_ms
