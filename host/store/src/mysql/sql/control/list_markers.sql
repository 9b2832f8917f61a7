-- The stamps of one kind: ?1 the start of their keys.
select c.`key`
from {control} as c
where c.topic = ''
    and substr(c.`key`, 1, length(?1)) = ?1
