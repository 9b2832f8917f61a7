-- Stops before the first migration if it would damage a table of the application.
do $outboxd_body$
declare
    existing regclass := to_regclass({table_literal});
    written constant name[] := array[
        'state', 'attempts', 'available_at', 'lease_id', 'lapses', 'last_error', 'reason', 'delivered_at', 'dead_at', 'history', 'checkpoint'
    ];
    problem text;
    item record;
    is_wrong boolean;
begin
    if existing is null or to_regclass({versions_literal}) is not null then
        return;
    end if;
    problem := coalesce(
        case when not {adopts} then 'these statements were exported without --adopt' end,
        (select 'it is partitioned, or no table' from pg_class where oid = existing and relkind <> 'r'),
        (
            select format('column %s does not exist', min(needed))
            from unnest(array['id', 'topic', 'payload']) as needed
            where not exists (select from pg_attribute where attrelid = existing and attname = needed)
            having count(*) > 0
        ),
        (
            select format('the %s is of type %s, not %s', attname, atttypid::regtype, expected.types)
            from pg_attribute
            join (values
                ('id', 'uuid'),
                ('payload', 'json, jsonb, text, character varying, bytea'),
                {column_types}
            ) as expected (name, types) on expected.name = attname
            where attrelid = existing and atttypid::regtype::text <> all (string_to_array(expected.types, ', '))
            limit 1
        ),
        (
            select format('%s is not null, but a relay clears it', attname)
            from pg_attribute
            where attrelid = existing and attnotnull and attname in ('lease_id', 'last_error', 'reason', 'delivered_at', 'dead_at', 'checkpoint')
            limit 1
        )
    );

    -- The application would keep writing such values, which outboxd's constraint rejects.
    for item in
        select rule.*, attnotnull, format_type(atttypid, -1) as type, pg_get_expr(adbin, adrelid) as default_value
        from (values
            ('state', 'state::text in (''pending'', ''processing'', ''held'', ''delivered'', ''dead'') and state is not null'),
            ('topic', 'topic <> '''''),
            ('attempts', 'attempts >= 0'),
            ('lapses', 'lapses >= 0'),
            ('headers', 'jsonb_typeof(headers) = ''object'''),
            ('history', 'jsonb_typeof(history) = ''array''')
        ) as rule (name, condition)
        join pg_attribute on attrelid = existing and attname = rule.name
        left join pg_attrdef on adrelid = attrelid and adnum = attnum and attgenerated = ''
    loop
        exit when problem is not null;
        execute format('select bool_or(not (%s)) from %s', item.condition, existing) into is_wrong;
        if is_wrong then
            problem := format('it has rows that violate %s', item.condition);
        elsif item.default_value is not null then
            execute format(
                'select not (%s) from (select (%s)::%s as %I) as new_row',
                case item.name when 'state' then 'state = ''pending''' else item.condition end, item.default_value, item.type, item.name
            ) into is_wrong;
            problem := case when is_wrong then format('the default of %s is %s', item.name, item.default_value) end;
        elsif item.name = 'state' and item.attnotnull and is_wrong is null then
            problem := 'neither a row nor a default shows that the application inserts the state pending';
        end if;
    end loop;

    for item in
        select conname, pg_get_expr(conbin, conrelid) as condition
        from pg_constraint
        where conrelid = existing
            and contype in ('c', 'f', 'u', 'x')
            and conkey && array(select attnum from pg_attribute where attrelid = existing and attname = any (written))
    loop
        exit when problem is not null;
        execute format(
            'select bool_or(not (%s)) from jsonb_populate_recordset(null::%s, $1)', coalesce(item.condition, 'false'), existing
        ) into is_wrong using '[
            {"state": "pending", "attempts": 0}, {"state": "processing", "attempts": 1000}, {"state": "held"},
            {"state": "delivered", "delivered_at": "now"}, {"state": "dead", "dead_at": "now", "last_error": "failed"}
        ]'::jsonb;
        problem := case when is_wrong then format('its constraint %s can reject what a relay writes', item.conname) end;
    end loop;

    if problem is null and not exists (select from pg_attribute where attrelid = existing and attname = 'state') then
        execute format('select exists (select from %s)', existing) into is_wrong;
        problem := case when is_wrong then 'it has rows, and no column "state" that says which of them were delivered' end;
    end if;
    if problem is not null then
        raise exception 'table % cannot be adopted: %; {advice}', existing, problem;
    end if;
exception when string_data_right_truncation then
    raise exception 'table % cannot be adopted: its column state is too short; {advice}', existing;
end
$outboxd_body$;
