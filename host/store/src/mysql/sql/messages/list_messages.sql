-- A page of messages without their payloads, newest first.
--   ?1 index
--   ?2 phases
--   ?3 state
--   ?4 topic
--   ?5 reason
--   ?6 the last ID of the previous page
--   ?7 maximum number of messages
-- A filter that is null matches everything. The index "ended" has unfinished messages in the order
-- of their IDs.
select {summary_columns}
from {table} as m force index (?1)
where m.phase in (?2)
    and (?3 is null or ?3 in ('delivered', 'dead') or m.ended_at is null)
    and (?3 is null or m.state = ?3)
    and (?4 is null or m.topic = ?4)
    and (?5 is null or m.reason = ?5)
    and (?6 is null or m.id < ?6)
order by m.id desc
limit ?7
