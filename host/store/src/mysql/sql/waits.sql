-- For each topic, the age in milliseconds of its oldest unfinished message that has failed, and of its oldest held one: ?1
-- undelivered.sql.
select
    topic,
    timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000 - min(failing_since_ms),
    timestampdiff(
        microsecond, min(case when phase = 'held' and available_at <= utc_timestamp(6) then available_at end), utc_timestamp(6)
    ) div 1000
from (?1) as unfinished
where phase = 'held' or phase = 'live' and reason is not null
group by topic
