-- Messages with their latest attempts, newest first.
--   $1 IDs
--   $2 maximum number of characters of an error
--   $3 maximum number of characters of a payload
select
    {summary_columns},
    left(m.last_error, $2::integer) as last_error,
    case when jsonb_typeof(h.entry) = 'object' then (h.entry - '{error,response,exchanges}'::text[])::text end as latest,
    case when $3 > 0 then left(m.payload::text, $3::integer) end as payload_start
from {table} as m
-- The offset makes the server decompress the history only once.
cross join lateral (select m.history -> -1 as entry offset 0) as h
where m.id = any ($1::uuid[])
order by m.id desc
