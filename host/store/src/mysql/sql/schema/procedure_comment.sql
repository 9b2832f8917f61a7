-- The comment of a procedure, if this account may see it.
--   ?1 its database (null: the connection's)
--   ?2 its name
select cast(routine_comment as binary)
from information_schema.routines
where routine_schema = coalesce(?1, database())
    and routine_name = ?2
    and routine_type = 'PROCEDURE'
