-- A page of the index of finished messages: ?1 and ?2 least and greatest age in milliseconds, ?3 time and ?4 ID of the row
-- before the page, ?5 most rows. Only a copy needs its headers.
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
