-- Locks and returns the due messages of a topic, which lease.sql then leases.
--   ?1 claimed_columns.sql
--   ?2 topic
--   ?3 slots
--   ?4 maximum number of lease expiries
--   ?5 whether to take only first attempts
--   ?6 is_from_position.sql
-- With any other index or order, it would lock all due messages.
select ?1
from {table} as m force index (due)
where m.topic = ?2
    and m.phase = _binary 'live'
    and (?6)
    and m.available_at <= utc_timestamp(6)
    and m.lapses + (m.state = 'processing') <= ?4
    and (not ?5 or {is_first_attempt})
    and {not_cancelled}
    and (select c.paused_at from {control} as c where c.topic = ?2 and c.`key` = '') is null
order by m.topic, m.phase, m.available_at, m.id
limit ?3
for update skip locked
