-- Returns the current role if it lacks a privilege on an object. A missing object needs none.
--   $1 the object's kind
--   $2 its name
--   $3 the privileges, separated by commas
select current_user::text
from unnest(string_to_array($3, ', ')) as privilege
where not case
    when $1 = 'schema' then has_schema_privilege(to_regnamespace($2), privilege)
    when $1 = 'sequence' then has_sequence_privilege(to_regclass($2), privilege)
    when $1 = 'function' then has_function_privilege(to_regproc($2), privilege)
    when privilege = 'insert' then has_any_column_privilege(to_regclass($2), privilege)
    else has_table_privilege(to_regclass($2), privilege)
end
limit 1
