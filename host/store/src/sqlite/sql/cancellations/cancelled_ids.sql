-- Returns those of the messages ?1 that a producer has cancelled.
select o.id
from {table} as o
where o.id in (select value from json_each(?1))
    and not {not_cancelled}
