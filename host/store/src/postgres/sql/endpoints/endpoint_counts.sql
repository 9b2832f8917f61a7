-- Counts the enabled endpoints, the failing ones, and those that started to fail in the last
-- $1 milliseconds.
select count(*), count(failing_since), count(*) filter (where failing_since > now() - $1 * interval '1 millisecond')
from {endpoints}
where state = 'enabled'
