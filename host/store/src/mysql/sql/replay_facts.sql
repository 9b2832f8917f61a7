-- What a replay needs beyond a listing: ?1 ids.
select hex(m.id) as id, m.seq, m.headers, (m.expires_at <= utc_timestamp(6)) is true as is_expired
from {table} as m force index (primary)
where m.id in (?1)
