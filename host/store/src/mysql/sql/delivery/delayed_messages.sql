-- A page of a topic's pending messages that are not due yet.
--   ?1 topic
--   ?2 and ?3 the due time in microseconds and the ID to start after
--   ?4 maximum milliseconds until they are due
--   ?5 maximum number of messages
--   ?6 a pattern for their reason
-- It reads at most 2,500 rows, because millions may have been published with a delay. It always
-- returns the last of those, as the start of the next page.
select
    hex(m.id) as id,
    timestampdiff(microsecond, '1970-01-01', m.available_at) as due_us,
    {last_history_entry} as last_entry,
    timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000 as now_ms,
    (m.state = 'pending' and m.reason like ?6) is true as is_wanted,
    w.number = 2500 as is_at_bound
from (
    select soonest.id, row_number() over (order by soonest.available_at, soonest.id) as number
    from (
        select o.id, o.available_at
        from {table} as o force index (due)
        where o.topic = ?1
            and o.phase = _binary 'live'
            and o.available_at > utc_timestamp(6)
            and o.available_at >= timestamp '1970-01-01 00:00:00' + interval ?2 microsecond
            and o.available_at <= utc_timestamp(6) + interval ?4 * 1000 microsecond
            and (timestampdiff(microsecond, '1970-01-01', o.available_at) > ?2 or o.id > ?3)
        order by o.topic, o.phase, o.available_at, o.id
        limit 2500
    ) as soonest
) as w
straight_join {table} as m force index (primary) on m.id = w.id
where (m.state = 'pending' and m.reason like ?6) or w.number = 2500
order by w.number
limit ?5
