-- The current time and all schedules. The join returns the time even if there are no schedules.
select clock.now_ms, s.name, s.timetable, s.since_ms, s.last_tick_ms
from (select floor(extract(epoch from now()) * 1000)::bigint as now_ms) as clock
left join {schedules} as s on true
