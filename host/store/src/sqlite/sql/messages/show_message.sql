-- One message with all its details: ?1 ID, ?2 maximum size of a payload to load.
-- A binary payload of up to 64 MiB is always loaded, since its size is known only after decoding.
select
    {summary_columns},
    m.last_error,
    m.dedup_key,
    case when octet_length(m.headers) <= {headers_bytes_max} then m.headers else '{}' end as headers,
    case
        when octet_length(m.payload) <= ?2 or instr(m.headers, 'outboxd-content-type') > 0 and octet_length(m.payload) <= 67108864
            then cast(m.payload as blob)
    end as payload,
    octet_length(m.payload) as payload_bytes,
    m.history
from {table} as m
where m.id = ?1
