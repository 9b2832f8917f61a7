-- A page of delivered or dead messages, in the order in which they finished.
--   ?1 and ?2 minimum and maximum age in milliseconds
--   ?3 and ?4 the time and ID of the last row of the previous page
--   ?5 maximum number of rows
-- Headers are returned only for copies, since only they need them.
select hex(m.id),
    timestampdiff(microsecond, '1970-01-01', m.ended_at),
    timestampdiff(microsecond, m.ended_at, utc_timestamp(6)) div 1000,
    m.topic,
    case when instr(m.topic, '/') > 0 then m.headers end
from {table} as m force index (ended)
where m.phase = _binary '{finished}'
    and m.ended_at between utc_timestamp(6) - interval ?2 * 1000 microsecond and utc_timestamp(6) - interval ?1 * 1000 microsecond
    and m.ended_at >= timestamp '1970-01-01 00:00:00' + interval ?3 microsecond
    and (m.ended_at > timestamp '1970-01-01 00:00:00' + interval ?3 microsecond or m.id > ?4)
order by m.phase, m.ended_at, m.id
limit ?5
