-- One message with all its details: $1 ID, $2 maximum size of a payload to load.
-- A binary payload of up to 64 MiB is always loaded, since its size is known only after decoding.
select
    {summary_columns},
    m.last_error,
    m.dedup_key,
    case when octet_length(m.headers::text) <= {headers_bytes_max} then m.headers::text else '{}' end as headers,
    -- The wire format of a one-column row has the payload's own bytes, whatever its type, after a
    -- header of 12 bytes and the version byte of jsonb.
    case
        when octet_length(record_send(row(m.payload))) - 12 <= $2
            or strpos(m.headers::text, 'outboxd-content-type') > 0 and octet_length(record_send(row(m.payload))) <= 67108864
            then substr(record_send(row(m.payload)), case when pg_typeof(m.payload) = 'jsonb'::regtype then 14 else 13 end)
    end as payload,
    octet_length(record_send(row(m.payload)))::bigint - case when pg_typeof(m.payload) = 'jsonb'::regtype then 13 else 12 end
        as payload_bytes,
    coalesce(m.history::text, '[]') as history
from {table} as m
where m.id = $1
