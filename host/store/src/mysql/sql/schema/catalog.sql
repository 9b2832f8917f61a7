-- Lists the tables and views that this account may see, with their columns and indexes.
--   ?1 their database (null: the connection's)
--   ?2 their names
select
    cast(if(table_type = 'VIEW', 'view', 'table') as binary) as kind,
    cast('' as binary) as of_table,
    cast(table_name as binary) as name,
    cast('' as binary) as body
from information_schema.tables
where table_schema = coalesce(?1, database()) and table_name in (?2)
union all
select 'column', cast(table_name as binary), cast(column_name as binary), ''
from information_schema.columns
where table_schema = coalesce(?1, database()) and table_name in (?2)
union all
select if(index_name = 'PRIMARY', 'primary key', 'index'), cast(table_name as binary), cast(if(index_name = 'PRIMARY', '', index_name) as binary), ''
from information_schema.statistics
where table_schema = coalesce(?1, database()) and table_name in (?2) and seq_in_index = 1
