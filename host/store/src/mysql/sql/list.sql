-- A page of messages, newest first: ?1 summary.sql, ?2 index, ?3 phases, ?4 state, ?5 topic, ?6 reason, ?7 the last id of
-- the page before, ?8 most messages. Null matches everything. Unfinished messages lie in the index "ended" by their ids.
select ?1
from {table} as m force index (?2)
where m.phase in (?3)
    and (?4 is null or ?4 in ('delivered', 'dead') or m.ended_at is null)
    and (?4 is null or m.state = ?4)
    and (?5 is null or m.topic = ?5)
    and (?6 is null or m.reason = ?6)
    and (?7 is null or m.id < ?7)
order by m.id desc
limit ?8
