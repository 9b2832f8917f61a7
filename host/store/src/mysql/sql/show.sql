-- One message with all its details: ?1 summary.sql, ?2 id, ?3 largest payload to load.
select
    ?1,
    m.dedup_key,
    m.headers,
    case when length(m.payload) <= ?3 then m.payload end as payload,
    length(m.payload) as payload_bytes,
    m.history
from {table} as m
where m.id = ?2
