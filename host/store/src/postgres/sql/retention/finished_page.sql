-- A page of delivered or dead messages, in the order in which they finished.
--   $1 and $2 minimum and maximum age in milliseconds
--   $3 and $4 the time and ID of the last row of the previous page
--   $5 maximum number of rows
-- Headers are returned only for copies, since only they need them.
select m.id::text,
    (extract(epoch from m.{finished}_at::timestamptz) * 1000000)::bigint,
    (extract(epoch from now() - m.{finished}_at) * 1000)::bigint,
    coalesce(m.topic, ''),
    case when strpos(m.topic, '/') > 0 then m.headers::text end
from {table} as m
where m.state = '{finished}'
    and m.{finished}_at between now() - $2 * interval '1 millisecond' and now() - $1 * interval '1 millisecond'
    and m.{finished}_at >= timestamptz 'epoch' + $3 * interval '1 microsecond'
    and (m.{finished}_at > timestamptz 'epoch' + $3 * interval '1 microsecond' or m.id > $4)
order by m.{finished}_at, m.id
limit $5
