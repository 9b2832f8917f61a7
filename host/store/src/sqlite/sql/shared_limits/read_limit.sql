-- The current time and a shared limit: ?1 its name.
-- The join returns the time even if the limit has no row.
select clock.now_us, l.revision, l.relay_shares
from (select {now} * 1000 as now_us) as clock
left join {limits} as l on l.name = ?1
