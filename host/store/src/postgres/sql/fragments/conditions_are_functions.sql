-- Whether the row's check and both triggers call this outbox's functions for their conditions.
(
    select count(distinct d.refobjid) = 3
    from pg_depend as d
    where d.refclassid = 'pg_proc'::regclass
        and d.refobjid in (to_regproc({is_valid_literal}), to_regproc({should_wake_literal}), to_regproc({is_first_literal}))
        and (d.classid, d.objid) in (
            select t.tableoid, t.oid from pg_trigger as t where t.tgrelid = to_regclass({table_literal})
            union all
            select c.tableoid, c.oid from pg_constraint as c where c.conrelid = to_regclass({table_literal})
        )
)
