-- Messages with their latest attempts, newest first.
--   ?1 IDs
--   ?2 maximum number of characters of an error
--   ?3 maximum number of characters of a payload
select
    {summary_columns},
    substr(m.last_error, 1, ?2) as last_error,
    json_remove(m.history -> '$[#-1]', '$.error', '$.response', '$.exchanges') as latest,
    case when ?3 > 0 then substr(m.payload, 1, ?3) end as payload_start
from {table} as m
where m.id in (select value from json_each(?1))
order by m.id desc
