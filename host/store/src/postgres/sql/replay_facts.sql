-- What a replay needs beyond a listing: $1 ids.
select m.id::text, m.seq, coalesce(m.headers::text, '{}') as headers, (m.expires_at <= now()) is true as is_expired
from {table} as m
where m.id = any ($1::uuid[])
