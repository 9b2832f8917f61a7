-- Lists the objects named $2 in schema $1, and the columns, indexes, triggers and constraints of
-- those tables. An invalid index counts as missing, and so does a trigger that calls a function in
-- another schema.
with own as (
    select c.oid, c.relname::text as name, c.relkind, c.relnamespace
    from pg_class as c
    join pg_namespace as n on n.oid = c.relnamespace
    where n.nspname = $1::text::name and c.relname = any ($2::text[]::name[])
)
select
    case o.relkind when 'S' then 'sequence' when 'v' then 'view' when 'i' then 'index' else 'table' end as kind,
    '' as of_table,
    o.name,
    coalesce(case when o.relkind = 'v' then obj_description(o.oid, 'pg_class') end, '') as body
from own as o
union all
select 'column', o.name, a.attname, ''
from own as o
join pg_attribute as a on a.attrelid = o.oid and a.attnum > 0 and not a.attisdropped
union all
select case when i.indisprimary then 'primary key' else 'index' end, o.name, case when i.indisprimary then '' else c.relname end, ''
from own as o
join pg_index as i on i.indrelid = o.oid and i.indisvalid
join pg_class as c on c.oid = i.indexrelid
union all
select 'trigger', o.name, t.tgname, ''
from own as o
join pg_trigger as t on t.tgrelid = o.oid
join pg_proc as p on p.oid = t.tgfoid and p.pronamespace = o.relnamespace
union all
select 'constraint', o.name, c.conname, ''
from own as o
join pg_constraint as c on c.conrelid = o.oid
union all
select 'function', '', p.proname, p.prosrc
from pg_proc as p
join pg_namespace as n on n.oid = p.pronamespace
where n.nspname = $1::text::name and p.proname = any ($2::text[]::name[])
