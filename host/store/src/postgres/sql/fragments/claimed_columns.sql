-- The columns that a claim returns for message m: $4 maximum payload size.
m.id,
m.topic,
{published_key},
-- The payload is not cast, so that the producer's bytes survive whatever the column's type. A
-- payload of up to 2000 stored bytes is small even when decompressed. A larger one is measured as
-- the wire format of a one-column row, minus its 12-byte header.
case
    when pg_column_size(m.payload) <= 2000 or octet_length(record_send(row(m.payload))) - 12 <= $4 then m.payload
    -- A binary payload is stored encoded, in at most twice its size.
    when strpos(m.headers::text, 'outboxd-content-type') > 0 and (octet_length(record_send(row(m.payload))) - 24) / 2 <= $4
        then m.payload
end as payload,
case when pg_column_size(m.payload) > 2000 then octet_length(record_send(row(m.payload)))::bigint - 12 end as payload_bytes,
case
    when pg_column_size(m.headers) > 2000 and octet_length(m.headers::text) > greatest($4, {headers_bytes_max}) then null
    else coalesce(m.headers, '{}')
end as headers,
m.created_at::timestamptz as created_at,
m.lease_id,
m.attempts::bigint as attempts,
m.lapses::bigint as lapses,
m.reason is not distinct from 'lapsed' as lapsed,
coalesce(m.expires_at <= now(), false) as expired,
{is_first_attempt} as is_first,
case when jsonb_typeof(m.history -> -1) = 'object' then ((m.history -> -1) - 'exchanges')::text end as last_entry,
m.expires_at::timestamptz as expires_at,
now() as now
