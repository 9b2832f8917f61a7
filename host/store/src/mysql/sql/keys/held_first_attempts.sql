-- Returns the held messages of a key that have had no attempt yet.
--   ?1 topic
--   ?2 key
--   ?3 maximum number of messages
--   ?4 asc or desc
select {key_message_columns}
from {table} as m force index (waiting)
where m.`key` = ?2
    and m.topic = ?1
    and m.phase = _binary 'held'
    and {is_first_attempt}
order by m.`key` ?4, m.topic ?4, m.phase ?4, m.seq ?4
limit ?3
