-- One message with all its details: ?1 summary.sql, ?2 id, ?3 largest payload to load.
select
    ?1,
    m.dedup_key,
    case when octet_length(m.headers) <= {headers_bytes_max} then m.headers else '{}' end as headers,
    case when length(m.payload) <= ?3 then m.payload end as payload,
    length(m.payload) as payload_bytes,
    m.history
from {table} as m
where m.id = ?2
