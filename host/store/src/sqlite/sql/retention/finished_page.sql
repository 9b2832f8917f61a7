-- A page of delivered or dead messages, in the order in which they finished.
--   ?1 and ?2 minimum and maximum age in milliseconds
--   ?3 and ?4 the time and ID of the last row of the previous page
--   ?5 maximum number of rows
-- Headers are returned only for copies, since only they need them.
select m.id,
    cast(m.{finished}_at as integer),
    cast({now} - m.{finished}_at as integer),
    m.topic,
    case when instr(m.topic, '/') > 0 then m.headers end
from {table} as m
where m.state = '{finished}'
    and m.{finished}_at between max({now} - ?2, ?3) and {now} - ?1
    and (cast(m.{finished}_at as integer) > ?3 or +m.id > ?4)
order by m.{finished}_at, m.id
limit ?5
