-- A page of a topic's pending messages that have failed and are not due yet: ?1 topic, ?2 due time in microseconds and
-- ?3 id after which it starts, ?4 most milliseconds until they are due, ?5 most messages.
select
    hex(m.id) as id,
    timestampdiff(microsecond, '1970-01-01', m.available_at) as due_us,
    {last_entry} as last_entry,
    timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000 as now_ms
from {table} as m force index (due)
where m.topic = ?1
    and m.phase = _binary 'live'
    and m.available_at > utc_timestamp(6)
    and m.available_at >= timestamp '1970-01-01 00:00:00' + interval ?2 microsecond
    and m.available_at <= utc_timestamp(6) + interval ?4 * 1000 microsecond
    and (timestampdiff(microsecond, '1970-01-01', m.available_at) > ?2 or m.id > ?3)
    and m.state = 'pending'
    and m.reason is not null
order by m.topic, m.phase, m.available_at, m.id
limit ?5
