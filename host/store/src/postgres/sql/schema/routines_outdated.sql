-- Whether the functions are outdated, and this role may replace them. They are outdated if the wake
-- function has the text of an earlier outboxd, if its sequence is unlogged, if the table's conditions
-- don't call their functions yet, or if the other functions have a revision before $1.
select exists (
    select
    from pg_proc as p
    where p.oid = to_regprocedure({wake_literal})
        and (
            p.prosrc not like '%pg_notification_queue_usage%'
            or (select c.relpersistence from pg_class as c where c.oid = to_regclass({asleep_literal})) = 'u'
            or not {conditions_are_functions}
            or coalesce(substring(obj_description(to_regclass({endpoint_deliveries_literal}), 'pg_class') from '^outboxd revision ([0-9]+)$')::integer, 0) < $1
        )
        and pg_has_role(p.proowner, 'usage')
        and has_schema_privilege(p.pronamespace, 'create')
)
