-- Payloads as they are stored: $1 IDs, $2 maximum size of a payload to load.
select m.id::text,
    case when pg_typeof(m.payload) = 'bytea'::regtype then m.payload::text::bytea else convert_to(m.payload::text, 'UTF8') end
from {table} as m
where m.id = any ($1::uuid[])
    and m.payload is not null
    and octet_length(record_send(row(m.payload))) - 13 <= $2
