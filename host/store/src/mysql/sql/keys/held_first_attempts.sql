-- Returns the held messages of a key that have had no attempt yet, with the columns of
-- read_messages.sql.
--   ?1 topic
--   ?2 key
--   ?3 maximum number of messages
--   ?4 asc or desc
select `key`, hex(id) as id, seq, state, available_at <= utc_timestamp(6) as is_due, true as is_first
from {table} force index (waiting)
where `key` = ?2
    and topic = ?1
    and phase = _binary 'held'
    and {is_first_attempt}
order by `key` ?4, topic ?4, phase ?4, seq ?4
limit ?3
