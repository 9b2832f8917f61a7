-- Returns the checkpoint of a message for an operator, who needs no lease: $1 ID.
select m.checkpoint
from {table} as m
where m.id = {$1}
