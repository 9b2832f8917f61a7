-- A UUID version 7, as 0001_outbox.sql describes it. The time is read once, in 4096ths of a millisecond. PL/pgSQL evaluates this
-- without planning a query, which the function of that migration does in every statement.
create or replace function {new_id}() returns uuid
language plpgsql volatile parallel safe
as $outboxd_body$
begin
    return (
        overlay(lpad(to_hex((date_part('epoch', clock_timestamp()) * 4096000)::bigint), 15, '0') placing '7' from 13 for 0)
            || right(gen_random_uuid()::text, 17)
    )::uuid;
end
$outboxd_body$;

-- Internal. Fails if the routine that calls it is a copy of this one, in a schema that was cloned or renamed. Its body would still
-- name this outbox. A function cannot know its own schema, so the caller is found in the call stack, where it lacks its schema
-- if the search path led to it when the session first called it. The path or the schema's name may have changed since, so a
-- schema that the statement names counts too. A view passes the routine that it is bound to instead.
create or replace function {require_own}(routine text, bound regproc default null) returns boolean
language plpgsql stable
as $outboxd_body$
declare
    parts text[] := parse_ident(routine);
    stack text;
    query text := lower(replace(left(coalesce(current_query(), ''), 2000), '"', ''));
    is_copy boolean;
begin
    get diagnostics stack = pg_context;
    stack := split_part(stack, quote_ident(parts[2]) || '(', 1);
    if bound is not null then
        is_copy := bound is distinct from to_regproc(routine);
    elsif (
            starts_with(reverse(stack), reverse(' ' || quote_ident(parts[1]) || '.'))
            or right(stack, 1) <> '.' and to_regproc(quote_ident(parts[2])) = to_regproc(routine)
        )
        and strpos(replace(query, lower(' ' || parts[1] || '.' || parts[2]), ''), lower('.' || parts[2])) = 0
    then
        return true;
    else
        is_copy := exists (
            select
            from pg_proc as p
            join pg_namespace as n on n.oid = p.pronamespace
            where p.proname = parts[2]::name
                and n.nspname <> parts[1]::name
                and (
                    case when right(stack, 1) = '.'
                        then starts_with(reverse(stack), reverse(' ' || p.pronamespace::regnamespace || '.'))
                        else pg_function_is_visible(p.oid)
                    end
                    or strpos(query, lower(n.nspname || '.' || parts[2])) > 0
                )
                and strpos(replace(p.prosrc, chr(39) || chr(39), chr(39)), chr(39) || routine) > 0
        );
    end if;
    if is_copy then
        raise exception 'this is a copy of %, and would use its outbox; run "outboxd migrate" for the copy', routine
            using errcode = 'object_not_in_prerequisite_state';
    end if;
    return true;
end
$outboxd_body$;

-- Producers that may publish need it, whatever the default privileges are.
grant execute on function {require_own}(text, regproc) to public;

-- Does nothing. Applications' clients may call it before they publish a binary payload.
create or replace function {require_features}(feature text) returns void
language plpgsql stable
as $outboxd_body$
begin
end
$outboxd_body$;

-- Publishes a message in the transaction of the caller's own writes, and answers its id. A second publish with the same
-- topic and dedup key inserts nothing and answers the first one's id.
--
-- A publish that is a transaction of its own is refused: the message would not commit together with the caller's rows.
-- Where nothing was written before it, it leaves its statement's start in a setting, and the trigger outboxd_alone looks at commit
-- whether a later statement came.
create or replace function {publish}(
    topic text,
    payload json,
    key text default null,
    headers jsonb default '{}',
    dedup_key text default null,
    delay interval default null,
    expires interval default null
) returns uuid
language plpgsql volatile
as $outboxd_body$
#variable_conflict use_column
declare
    is_own boolean;
    stack text;
    new_topic alias for $1;
    new_payload alias for $2;
    new_key alias for $3;
    new_headers alias for $4;
    new_dedup_key alias for $5;
    new_delay alias for $6;
    new_expires alias for $7;
    bytes_max bigint := coalesce(nullif(current_setting('outboxd.payload_max', true), ''), '1048576')::bigint;
    message_id uuid;
begin
    -- The call costs a sixth of a publish, so its two usual cases are repeated here, where the names are constants.
    get diagnostics stack = pg_context;
    if (
        case split_part(split_part(stack, '(', 1), ' ', -1)
            when quote_ident((parse_ident({publish_literal}))[1]) || '.' || quote_ident((parse_ident({publish_literal}))[2]) then true
            when quote_ident((parse_ident({publish_literal}))[2])
                then to_regproc(quote_ident((parse_ident({publish_literal}))[2])) = to_regproc({publish_literal})
        end
        and strpos(
            replace(
                lower(replace(left(current_query(), 2000), '"', '') collate "C"),
                lower(' ' || replace({publish_literal}, '"', '') collate "C"),
                ''
            ),
            lower('.' || (parse_ident({publish_literal}))[2] collate "C")
        ) = 0
    ) is not true then
        is_own := {require_own}({publish_literal});
    end if;
    if octet_length(new_payload::text) > bytes_max then
        raise exception 'the payload has % bytes, more than the % that are allowed', octet_length(new_payload::text), bytes_max
            using errcode = 'program_limit_exceeded', hint = 'store the data elsewhere and publish a reference to it';
    end if;
    if pg_current_xact_id_if_assigned() is null and pg_trigger_depth() = 0 then
        perform set_config('outboxd.published_first_at', statement_timestamp()::text, true);
    end if;
    -- An insert that can conflict searches each unique index twice, and writes more WAL.
    if new_dedup_key is null then
        insert into {table} (topic, payload, key, headers, dedup_key, available_at, expires_at)
        values (new_topic, new_payload, new_key, coalesce(new_headers, '{}'), null, now() + coalesce(new_delay, interval '0'), now() + new_expires)
        returning id into strict message_id;
        return message_id;
    end if;
    -- The row that holds the dedup key may vanish between the two statements: then try again.
    for try in 1..10 loop
        insert into {table} (topic, payload, key, headers, dedup_key, available_at, expires_at)
        values (
            new_topic, new_payload, new_key, coalesce(new_headers, '{}'), new_dedup_key,
            now() + coalesce(new_delay, interval '0'), now() + new_expires
        )
        on conflict do nothing
        returning id into message_id;
        if message_id is null then
            select id into message_id
            from {table} as other
            where other.dedup_key = new_dedup_key
            order by other.topic = new_topic desc
            limit 1;
        end if;
        exit when message_id is not null;
    end loop;
    if message_id is null then
        raise exception 'dedup key % is taken and freed too fast', quote_literal(new_dedup_key) using errcode = 'serialization_failure';
    end if;
    return message_id;
end
$outboxd_body$;

-- Publishes any bytes with a content type. The payload column holds only JSON, so they are stored as a string in base64, and
-- a header marks the message. The other arguments are those of the function for JSON.
create or replace function {publish_binary}(
    topic text,
    payload bytea,
    content_type text,
    key text default null,
    headers jsonb default '{}',
    dedup_key text default null,
    delay interval default null,
    expires interval default null
) returns uuid
language plpgsql volatile
as $outboxd_body$
declare
    is_own boolean := {require_own}({publish_binary_literal});
    callers_max text := coalesce(current_setting('outboxd.payload_max', true), '');
    bytes_max bigint := coalesce(nullif(callers_max, ''), '1048576')::bigint;
    stored text;
    message_id uuid;
begin
    if (content_type collate "C" ~ '^[A-Za-z0-9!#$&^_.+-]+/[A-Za-z0-9!#$&^_.+-]+(;[ -z|~]*|)$' and length(content_type) <= 255) is not true then
        raise exception 'the content type % is invalid; use a media type such as application/x-protobuf', coalesce(to_json(left(content_type, 100)), 'null')
            using errcode = 'invalid_parameter_value';
    end if;
    if payload is null then
        raise exception 'the payload is null; pass an empty bytea for an empty payload' using errcode = 'null_value_not_allowed';
    end if;
    if octet_length(payload) > bytes_max then
        raise exception 'the payload has % bytes, more than the % that are allowed', octet_length(payload), bytes_max
            using errcode = 'program_limit_exceeded', hint = 'store the data elsewhere and publish a reference to it';
    end if;
    stored := '"base64:' || replace(encode(payload, 'base64'), chr(10), '') || '"';
    -- The limit applies to the bytes, not to their encoding.
    perform set_config('outboxd.payload_max', octet_length(stored)::text, true);
    message_id := {publish}(
        topic, stored::json, key, coalesce(headers, '{}') || jsonb_build_object('outboxd-content-type', content_type),
        dedup_key, delay, expires
    );
    perform set_config('outboxd.payload_max', callers_max, true);
    return message_id;
end
$outboxd_body$;

-- Runs at the commit, and fails it if the publish was the transaction's only statement.
create or replace function {alone}() returns trigger
language plpgsql
as $outboxd_body$
begin
    if current_setting('outboxd.published_first_at', true) = statement_timestamp()::text then
        raise exception 'publishing needs a transaction'
            using errcode = 'no_active_sql_transaction',
                hint = 'begin a transaction, write your rows, publish, commit; within one statement or one batch, publish after the write';
    end if;
    return null;
end
$outboxd_body$;

-- Every role that writes a message calls these, whatever the default privileges are.
grant execute on function {is_valid}, {should_wake}, {is_first} to public;

-- Replaces the conditions of 0001_outbox.sql with the functions of 0009_one_schema.sql, which mean the same and cost less.
-- The change waits for every open producer, and all others wait behind it, so it gives up quickly. The next migration tries again.
do $outboxd_body$
declare
    before text := current_setting('lock_timeout');
begin
    if not {conditions_are_functions} then
        perform set_config('lock_timeout', '100ms', true);
        alter table {table}
            drop constraint if exists outboxd_row,
            add constraint outboxd_row check ({is_valid}(topic::text, state::text, attempts::bigint, lapses::bigint, headers, history)) not valid;
        drop trigger if exists outboxd_wake on {table};
        create constraint trigger outboxd_wake
        after insert on {table}
        deferrable initially deferred
        for each row
        when ({should_wake}(new.available_at, {asleep_literal}::regclass))
        execute function {wake}();
        drop trigger if exists outboxd_alone on {table};
        create constraint trigger outboxd_alone
        after insert on {table}
        deferrable initially deferred
        for each row
        when ({is_first}())
        execute function {alone}();
        perform set_config('lock_timeout', before, true);
    end if;
exception when lock_not_available or insufficient_privilege then
    null;
end
$outboxd_body$;
