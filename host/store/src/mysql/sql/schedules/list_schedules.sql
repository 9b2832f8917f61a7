-- The current time and all schedules. The join returns the time even if there are no schedules.
select clock.now_ms, s.name, s.timetable, s.since_ms, s.last_tick_ms
from (select timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000 as now_ms) as clock
left join {schedules} as s on true
