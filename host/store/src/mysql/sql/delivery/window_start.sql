-- Returns the position at which a claim's window starts, by skipping some of a topic's due messages
-- (lookahead.rs).
--   ?1 topic
--   ?2 is_from_position.sql
--   ?3 number of messages to skip
--   ?4 asc or desc
select coalesce(timestampdiff(microsecond, '1970-01-01', m.available_at), 0), m.id
from {table} as m force index (due)
where m.topic = ?1
    and m.phase = _binary 'live'
    and (?2)
    and m.available_at <= utc_timestamp(6)
order by m.topic ?4, m.phase ?4, m.available_at ?4, m.id ?4
limit 1 offset ?3
