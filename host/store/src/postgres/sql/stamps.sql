-- The stamps of environments: $1 the start of their keys.
select c.key
from {control} as c
where c.topic = ''
    and substr(c.key, 1, length($1)) = $1
