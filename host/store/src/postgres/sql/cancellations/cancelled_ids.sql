-- Returns those of the messages $1 that a producer has cancelled.
select o.id::text
from {table} as o
where o.id = any ($1::uuid[])
    and not {not_cancelled}
