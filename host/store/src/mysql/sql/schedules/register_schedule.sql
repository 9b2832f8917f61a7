-- Adds a schedule or changes its timetable, and keeps its last tick: ?1 name, ?2 timetable.
-- Assignments run in order, so the first one still sees the old timetable.
insert into {schedules} (name, timetable, since_ms)
values (?1, ?2, timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000)
on duplicate key update
    since_ms = if(timetable = ?2, since_ms, timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000),
    timetable = ?2
