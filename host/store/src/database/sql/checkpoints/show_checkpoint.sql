-- The checkpoint of a message, for a person: $1 id.
select m.checkpoint
from {table} as m
where m.id = {$1}
