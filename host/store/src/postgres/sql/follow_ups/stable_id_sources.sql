-- Returns the values from which the stable IDs of these messages' copies are derived: $1 IDs.
select
    m.id::text,
    case when isfinite(m.created_at) then floor(extract(epoch from m.created_at::timestamptz) * 1000)::bigint end,
    m.topic::text,
    coalesce(m.headers::text, '{}')
from {table} as m
where m.id = any ($1::uuid[])
