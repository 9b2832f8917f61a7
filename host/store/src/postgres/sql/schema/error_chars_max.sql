-- The length limit of `last_error` in an adopted table, in characters. Null if there is no limit.
select (
    select (a.atttypmod - 4)::bigint
    from pg_attribute as a
    where a.attrelid = {table_literal}::regclass
        and a.attname = 'last_error'
        and a.atttypid in ('varchar'::regtype, 'bpchar'::regtype)
        and a.atttypmod > 4
)
