-- For each topic, the age in milliseconds of its oldest unfinished message that has failed, and of its oldest held one: ?1
-- undelivered.sql.
-- Without histories, the failed message that was published first stands for all.
select
    t.topic,
    timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000
        - coalesce(t.failing_since_ms, (select {failing_since} from {table} as m where m.id = t.first_failed)),
    timestampdiff(microsecond, t.held_since, utc_timestamp(6)) div 1000
from (
    select
        topic,
        min(failing_since_ms) as failing_since_ms,
        min(case when reason not in ('discarded', 'lapsed') then id end) as first_failed,
        min(case when phase = 'held' and available_at <= utc_timestamp(6) then available_at end) as held_since
    from (?1) as unfinished
    where phase = 'held' or phase = 'live' and reason is not null
    group by topic
) as t
