-- Like list_markers.sql, with the time in milliseconds since the epoch. Without any stamp, one row has only the time.
select {now}, c.key
from (select 1) as one
left join {control} as c on c.topic = '' and substr(c.key, 1, length(?1)) = ?1
