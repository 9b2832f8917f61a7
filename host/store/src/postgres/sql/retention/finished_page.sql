-- A page of the index of finished messages: $1 and $2 least and greatest age in milliseconds, $3 time and $4 ID of the row
-- before the page, $5 most rows. Only a copy needs its headers.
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
