-- Returns the first due messages of a topic that is ordered or limited by key, each with the state
-- of its key. It locks nothing.
--   ?1 topic
--   ?2 maximum number of messages
--   ?3 maximum number of lease expiries
--   ?4 has_slot.sql
--   ?5 whether to read only first attempts
--   ?6 is_from_position.sql
select
    m.id,
    m.`key`,
    (?4) is true as has_turn,
    k.topic is null as is_new,
    k.head is null or k.free_at > utc_timestamp(6) as is_free
from {table} as m force index (due)
left join {keys} as k force index (primary) on k.topic = m.topic and k.`key` = m.`key`
where m.topic = ?1
    and m.phase = _binary 'live'
    and (?6)
    and m.available_at <= utc_timestamp(6)
    and m.lapses + (m.state = 'processing') <= ?3
    and (not ?5 or {is_first_attempt})
order by m.topic, m.phase, m.available_at, m.id
limit ?2
