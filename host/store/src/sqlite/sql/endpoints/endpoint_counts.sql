-- Counts the enabled endpoints, the failing ones, and those that started to fail in the last
-- ?1 milliseconds.
select count(*), count(failing_since), count(*) filter (where failing_since > unixepoch('now', 'subsec') * 1000 - ?1)
from {endpoints}
where state = 'enabled'
