-- Returns the first due messages of a topic that is ordered or limited by key, each with the state
-- of its key. It locks nothing.
--   ?1 topic
--   ?2 maximum number of messages
--   ?3 maximum number of lease expiries
--   ?4 the slots of a key, or 0 if it is ordered
--   ?5 whether to read only first attempts
--   ?6 is_from_position.sql
select
    m.id,
    m.`key`,
    coalesce(timestampdiff(microsecond, '1970-01-01', m.available_at), 0) as due_us,
    k.topic is null as is_new,
    -- Parsing or searching a long run for every message would take milliseconds.
    (
        k.head <> m.id and k.free_at <= utc_timestamp(6)
        and (?4 = 0 or json_length(k.turns) >= ?4)
        and (?4 = 0 and m.state <> 'processing' or instr(k.turns, hex(m.id)) = 0)
    ) is true as is_behind
from {table} as m force index (due)
left join {keys} as k force index (primary) on k.topic = m.topic and k.`key` = m.`key`
where m.topic = ?1
    and m.phase = _binary 'live'
    and (?6)
    and m.available_at <= utc_timestamp(6)
    and m.lapses + (m.state = 'processing') <= ?3
    and (not ?5 or {is_first_attempt})
    and (select c.paused_at from {control} as c where c.topic = ?1 and c.`key` = '') is null
order by m.topic, m.phase, m.available_at, m.id
limit ?2
