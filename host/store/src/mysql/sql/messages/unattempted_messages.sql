-- Lists a topic's waiting messages that recently became due and have had no attempt.
--   ?1 topic
--   ?2 the longest time since they became due, in milliseconds
--   ?3 maximum number of messages
select hex(m.id)
from {table} as m force index (due)
where m.topic = ?1
    and m.phase in (_binary 'live', _binary 'held')
    and m.state <> 'processing'
    and m.available_at between utc_timestamp(6) - interval ?2 * 1000 microsecond and utc_timestamp(6)
    and {is_first_attempt}
    and {is_waiting_replay} is not true
order by m.id
limit ?3
