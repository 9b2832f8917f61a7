-- Lists a topic's waiting messages that recently became due and have had no attempt.
--   ?1 topic
--   ?2 the longest time since they became due, in milliseconds
--   ?3 maximum number of messages
select m.id
from {table} as m
where (m.topic = ?1 and m.state in ('pending', 'processing') or m.topic = ?1 and m.state = 'held')
    and m.state <> 'processing'
    and m.available_at between {now} - ?2 and {now}
    and {is_first_attempt}
    and {is_waiting_replay} is not true
order by m.id
limit ?3
