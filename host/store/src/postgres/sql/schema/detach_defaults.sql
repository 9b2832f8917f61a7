
-- The table stays, so its defaults must not need outboxd's function and sequence.
do $outboxd_body$
begin
    if exists (
        select
        from pg_attrdef
        join pg_depend on classid = 'pg_attrdef'::regclass and objid = pg_attrdef.oid
        where adrelid = {table_literal}::regclass and refobjid = to_regproc({new_id_literal})
    ) then
        alter table {table} alter column id set default gen_random_uuid();
    end if;
end
$outboxd_body$;
alter table {table} alter column seq set default 0;

