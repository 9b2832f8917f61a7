-- Adds a schedule or changes its timetable, and keeps its last tick: ?1 name, ?2 timetable.
insert into {schedules} as s (name, timetable, since_ms)
values (?1, ?2, {now})
on conflict (name) do update
set timetable = excluded.timetable, since_ms = excluded.since_ms
where s.timetable <> excluded.timetable
