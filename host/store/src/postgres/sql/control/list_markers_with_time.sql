-- Like list_markers.sql, with the current time in milliseconds since the epoch. If there is no
-- marker, it returns one row with only the time.
select (extract(epoch from now()) * 1000)::bigint, c.key
from (select 1) as one
left join {control} as c on c.topic = '' and substr(c.key, 1, length($1)) = $1
