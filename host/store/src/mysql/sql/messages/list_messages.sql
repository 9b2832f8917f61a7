-- A page of messages, newest first: ?1 index, ?2 phases, ?3 state, ?4 topic, ?5 reason, ?6 the last id of the page before,
-- ?7 most messages. Null matches everything. Unfinished messages lie in the index "ended" by their ids.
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
