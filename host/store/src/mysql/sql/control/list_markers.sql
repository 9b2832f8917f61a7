-- Lists the markers of one kind (see add_marker.sql): ?1 the prefix of their keys.
select c.`key`
from {control} as c
where c.topic = ''
    and substr(c.`key`, 1, length(?1)) = ?1
