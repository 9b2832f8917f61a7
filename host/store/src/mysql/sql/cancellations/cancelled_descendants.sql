-- Finds the copies and follow-ups that descend from cancelled messages.
--   ?1 topics of the cancelled messages
--   ?2 their IDs
--   ?3 the keys of cancelled series of follow-ups
--   ?4 the earliest time at which a dead copy died, in milliseconds since the epoch (null: no dead
--      copies)
-- "distinct" skips from topic to topic in the index.
select m.topic, hex(m.id), false, m.headers
from (select distinct topic from {table} force index (due)) as t
straight_join (select _binary 'live' as phase union all select _binary 'held') as p
straight_join {table} as m force index (due) on m.topic = t.topic and m.phase = p.phase
where instr(t.topic, '/') > 0
    and substring(t.topic, instr(t.topic, '/') + 1) in (?1, '@endpoints')
    and {descends_from_ids}
union all
select m.topic, hex(m.id), true, m.headers
from {table} as m force index (ended)
where m.phase = _binary 'dead'
    and m.ended_at >= timestamp '1970-01-01 00:00:00' + interval ?4 * 1000 microsecond
    and instr(m.topic, '/') > 0
    and {descends_from_ids}
union all
select m.topic, hex(m.id), false, m.headers
from {table} as m force index (waiting)
where m.`key` in (?3)
    and m.topic in (?1)
    and m.phase in ('live', 'held')
    and {descends_from_ids}
