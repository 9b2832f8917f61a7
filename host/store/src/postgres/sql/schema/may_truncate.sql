-- Whether one of the roles $1 may truncate one of the tables $2, which may be missing.
select coalesce(bool_or(has_table_privilege(role_name::name, to_regclass(table_name), 'truncate')), false)
from unnest($1::text[]) as role_name, unnest($2::text[]) as table_name
