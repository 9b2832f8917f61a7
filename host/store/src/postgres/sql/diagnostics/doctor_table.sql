-- The outbox table's row counts, vacuum status, and missing or unused indexes.
--   $1 the names of outboxd's own indexes
-- Returns no row if the table is missing.
select
    coalesce(s.n_live_tup, 0) as live,
    coalesce(s.n_dead_tup, 0) as dead,
    (extract(epoch from now() - greatest(s.last_autovacuum, s.last_vacuum)))::bigint as vacuumed_ago_s,
    coalesce(
        (select option_value::boolean from pg_options_to_table(c.reloptions) where option_name = 'autovacuum_enabled'),
        true
    ) as autovacuum,
    array(
        select name
        from unnest($1::text[]) as name
        where not exists (
            select
            from pg_index as i
            join pg_class as ic on ic.oid = i.indexrelid
            where i.indrelid = c.oid and i.indisvalid and ic.relname = name
        )
    ) as missing_indexes,
    -- The application's indexes that enforce no constraint and were never read, although many rows
    -- were written.
    array(
        select ic.relname::text
        from pg_index as i
        join pg_class as ic on ic.oid = i.indexrelid
        join pg_stat_all_indexes as si on si.indexrelid = i.indexrelid
        where i.indrelid = c.oid
            and not i.indisunique
            and ic.relname <> all($1::text[])
            and ic.oid is distinct from to_regclass({endpoint_index_literal})
            and ic.oid is distinct from to_regclass({schema_literal} || '.' || {key_index_literal})
            and si.idx_scan = 0
            and coalesce(s.n_tup_ins, 0) >= 1000
    ) as unused_indexes
from pg_class as c
left join pg_stat_all_tables as s on s.relid = c.oid
where c.oid = to_regclass({table_literal})
