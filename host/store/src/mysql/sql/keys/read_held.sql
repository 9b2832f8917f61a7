-- The first held messages of a key, with the columns of read_messages.sql.
--   ?1 topic
--   ?2 key
--   ?3 maximum number of messages
select `key`, hex(id) as id, seq, state, available_at <= utc_timestamp(6) as is_due, {is_first_attempt} as is_first
from {table} force index (waiting)
where `key` = ?2
    and topic = ?1
    and phase = _binary 'held'
order by `key`, topic, phase, seq
limit ?3
