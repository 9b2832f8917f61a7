-- Counts the enabled endpoints, the failing ones, and those that started to fail in the last
-- ?1 milliseconds.
select count(*), count(failing_since), count(failing_since > utc_timestamp(6) - interval ?1 * 1000 microsecond or null)
from {endpoints}
where state = 'enabled'
