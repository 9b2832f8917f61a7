-- Lists the tables whose names are in the JSON array ?1, with their columns, indexes and triggers.
with own as materialized (
    select type, tbl_name, name, sql from main.sqlite_schema where tbl_name collate nocase in (select value from json_each(?1))
)
select type as kind, iif(type = 'table', '', tbl_name) as of_table, name, iif(type = 'trigger', sql, '') as body
from own
union all
select 'column', o.name, c.name, ''
from own as o
join pragma_table_xinfo(o.name, 'main') as c
where o.type = 'table'
