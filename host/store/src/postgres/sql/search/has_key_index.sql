-- Whether an index finds delivered messages by key. A copy of the table may have it under another
-- name.
select count(*)
from pg_index as i
where i.indrelid = {table_literal}::regclass
    and i.indisvalid
    and pg_get_indexdef(i.indexrelid) like '% (key, id) WHERE %''delivered''%'
