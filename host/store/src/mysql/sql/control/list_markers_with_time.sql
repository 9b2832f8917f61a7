-- Like list_markers.sql, with the current time in milliseconds since the epoch. If there is no
-- marker, it returns one row with only the time.
select timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000, c.`key`
from (select 1) as one
left join {control} as c on c.topic = '' and substr(c.`key`, 1, length(?1)) = ?1
