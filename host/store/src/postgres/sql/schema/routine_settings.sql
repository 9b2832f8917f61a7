-- The statements that restore what "create or replace" resets in the functions named $2 in schema
-- $1. Their owner may have made one "security definer", for example.
select format('alter function %s %s', p.oid::regprocedure, a.attribute)
from pg_proc as p
join pg_namespace as n on n.oid = p.pronamespace
cross join lateral (
    select 'security definer' where p.prosecdef
    union all
    -- A search path is a list of names that are quoted already.
    select format(
        'set %s = %s',
        s.option_name,
        case when s.option_name = 'search_path' and s.option_value <> '""' then s.option_value else quote_literal(trim('"' from s.option_value)) end
    )
    from pg_options_to_table(p.proconfig) as s
) as a (attribute)
where n.nspname = $1::text::name and p.proname = any ($2::text[]::name[])
