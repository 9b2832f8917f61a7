-- A page of messages without their payloads, newest first.
--   ?1 state
--   ?2 topic
--   ?3 reason
--   ?4 the last ID of the previous page
--   ?5 maximum number of messages
-- A filter that is null matches everything.
select
    {summary_columns},
    m.last_error
from {table} as m
where (?1 is null or m.state = ?1)
    and (?2 is null or m.topic = ?2)
    and (?3 is null or m.reason = ?3)
    and (?4 is null or m.id < ?4)
order by m.id desc
limit ?5
