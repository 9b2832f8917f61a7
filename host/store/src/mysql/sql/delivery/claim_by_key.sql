-- Locks and returns the messages that are still due and have one of their key's slots.
--   ?1 claimed_columns.sql
--   ?2 topic
--   ?3 IDs
--   ?4 maximum number of lease expiries
--   ?5 has_slot.sql
-- It locks their keys too, so that no message loses its slot before the commit.
select
    ?1,
    coalesce(k.failures, 0) as key_failures,
    -- The index leads to one phase at a time.
    coalesce(
        (
            select true
            from {table} as w force index (waiting)
            where w.`key` = m.`key` and w.topic = m.topic and w.phase = _binary 'held'
            limit 1
        ),
        (
            select w.seq > m.seq and w.state = 'pending'
            from {table} as w force index (waiting)
            where w.`key` = m.`key` and w.topic = m.topic and w.phase = _binary 'live'
            order by w.`key` desc, w.topic desc, w.phase desc, w.seq desc
            limit 1
        ),
        false
    ) as blocks_key
from {table} as m force index (primary)
left join {keys} as k force index (primary) on k.topic = m.topic and k.`key` = m.`key`
where m.id in (?3)
    and m.phase = 'live'
    and m.available_at <= utc_timestamp(6)
    and m.lapses + (m.state = 'processing') <= ?4
    and {not_cancelled}
    and (?5)
    and (select c.paused_at from {control} as c where c.topic = ?2 and c.`key` = '') is null
for update skip locked
