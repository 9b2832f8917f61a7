-- The current time and a shared limit: $1 its name.
-- The join returns the time even if the limit has no row.
select clock.now_us, l.revision, l.relay_shares
from (select floor(extract(epoch from clock_timestamp()) * 1000000)::bigint as now_us) as clock
left join {limits} as l on l.name = $1
