-- Written by 00921a6, and migrated by d80ab875 without --enable-features. Don't edit this file: see ../README.md.
-- sent /ledger blocked-1 01a2f54b-3950-7076-bbd3-15e001160cc0
-- sent /ledger in-flight-1 01a2f54b-3be7-7de3-ba12-3c8e6c398024
-- sent /ledger retrying-1 01a2f54b-39c3-7ad9-abaf-00f2543d9b8d
-- sent /orders dead 01a2f54b-37ec-7516-89f7-2d27a9d75fbc
-- sent /orders delivered 01a2f54b-3749-7be7-84b5-6342f979b325
-- sent /orders discarded 01a2f54b-37ee-7d1a-b4ba-003d8b0865a6
-- sent /orders expired 01a2f54b-386d-72f5-983a-2f66b802a24d
-- sent /orders in-flight 01a2f54b-3b95-707a-9d5f-9b11ed412056
-- sent /orders retrying 01a2f54b-37e8-76b8-a2bd-5ec3a6772789
-- sent /quotas throttled-1 01a2f54b-3a55-7e45-8740-6be61d383dda

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

CREATE FUNCTION public.outbox_alone() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
    if current_setting('outboxd.published_first_at', true) = statement_timestamp()::text then
        raise exception 'publishing needs a transaction'
            using errcode = 'no_active_sql_transaction',
                hint = 'begin a transaction, write your rows, publish, commit; within one statement or one batch, publish after the write';
    end if;
    return null;
end
$$;

CREATE FUNCTION public.outbox_cancel(topic text, key text, OUT cancelled integer, OUT attempted integer, OUT in_flight integer) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $_$
#variable_conflict use_column
declare
    is_own boolean := public."outbox_require_own"('public."outbox_cancel"');
    old_topic alias for $1;
    old_key alias for $2;
    topics text[];
    ids uuid[];
    originals text[];
    series text[];
    seen uuid[] := '{}';
    counts record;
begin
    perform public."outbox_require_features"('cancel');
    if old_topic is null or old_key is null then
        raise exception 'cancel needs a topic and a key; cancel a message without a key by its ID' using errcode = 'null_value_not_allowed';
    end if;
    select 0, 0, 0 into cancelled, attempted, in_flight;
    for try in 1..100 loop
        select array_agg(t.topic), array_agg(m.id), array_agg(o.id), array_agg(coalesce(m.headers ->> 'outboxd-series', o.id, m.id::text))
        into topics, ids, originals, series
        from (select old_topic union select * from public."outbox_copy_topics"(array[old_topic, '@endpoints'])) as t (topic)
        cross join lateral (select t.topic <> old_topic and t.topic like '%/@endpoints' as is_for_endpoints) as kind
        cross join lateral (
            select w.id, w.headers
            from public."outbox" as w
            where not kind.is_for_endpoints and w.topic = t.topic and w.key = old_key and w.state in ('pending', 'held')
            union all
            select p.id, p.headers
            from public."outbox" as p
            where not kind.is_for_endpoints and p.topic = t.topic and p.key = old_key and p.state = 'processing'
                and p.available_at <= -- No index finds messages in flight by key, since it would slow down claims. Their due time is the end of their lease, which
-- is at most five minutes away unless a relay has recorded a longer one.
(
    select case count(*) when 0 then clock_timestamp() + interval '5 minutes' else 'infinity' end
    from public."outbox_control" as c
    where c.topic = '' and c.key = 'long lease'
)
            union all
            select e.id, e.headers
            from (
                select l.id, l.headers from public."outbox" as l where l.topic = t.topic and l.state in ('pending', 'processing')
                union all
                select h.id, h.headers from public."outbox" as h where h.topic = t.topic and h.state = 'held'
            ) as e
            where kind.is_for_endpoints and e.headers ->> 'outboxd-key' = old_key and e.headers ->> 'outboxd-topic' = old_topic
        ) as m
        cross join lateral (select case when t.topic <> old_topic then m.headers ->> 'outboxd-original' end as id) as o
        where (t.topic = old_topic or o.id is not null)
            and m.id <> all (seen);
        if ids is null then
            return;
        end if;
        select * into counts from public."outbox_withdraw"(topics, ids);
        select cancelled + counts.cancelled, attempted + counts.attempted, in_flight + counts.in_flight into cancelled, attempted, in_flight;
        -- A follow-up's key has at most 255 bytes.
        insert into public."outbox_control" (topic, key)
        select old_topic, r.key
        from unnest(topics, ids, originals, series) as n (topic, id, original, series)
        cross join lateral (
            select n.original || ' copied' where length(n.original) = 36
            union all
            select n.series || ' ' || old_key || ' series'
            where length(n.series) = 36
                and octet_length(old_key) <= 255
                and (select 1 from public."outbox_control" as c where c.topic = n.topic and c.key = n.id::text) is not null
        ) as r (key)
        order by r.key
        on conflict do nothing;
        -- A message that another transaction has deleted meanwhile may have a replacement.
        if counts.cancelled + counts.attempted + (select count(*) from public."outbox" as m where m.id = any (ids)) = cardinality(ids) then
            return;
        end if;
        seen := seen || ids;
    end loop;
    raise exception 'key % is replaced faster than it can be cancelled', quote_literal(old_key) using errcode = 'serialization_failure';
end
$_$;

CREATE FUNCTION public.outbox_cancel_id(id uuid, OUT cancelled integer, OUT attempted integer, OUT in_flight integer) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $_$
#variable_conflict use_column
declare
    is_own boolean := public."outbox_require_own"('public."outbox_cancel_id"');
    old_id alias for $1;
    old_topic text;
    old_state text;
    topics text[];
    ids uuid[];
begin
    perform public."outbox_require_features"('cancel');
    if old_id is null then
        raise exception 'cancel needs a message ID' using errcode = 'null_value_not_allowed';
    end if;
    select m.topic, m.state into old_topic, old_state from public."outbox" as m where m.id = old_id;
    if old_state in ('pending', 'processing', 'held') then
        select array[old_topic], array[old_id] into topics, ids;
    elsif old_state is distinct from 'dead' then
        select array_agg(t.topic), array_agg(c.id) into topics, ids
        from public."outbox_copy_topics"(case when old_topic is not null then array[old_topic, '@endpoints'] end) as t (topic)
        cross join lateral (
            select l.id, l.headers from public."outbox" as l where l.topic = t.topic and l.state in ('pending', 'processing')
            union all
            select h.id, h.headers from public."outbox" as h where h.topic = t.topic and h.state = 'held'
        ) as c
        where old_id::text in (c.headers ->> 'outboxd-original', c.headers ->> 'outboxd-via', c.headers ->> 'outboxd-stable-id');
    end if;
    select * into cancelled, attempted, in_flight from public."outbox_withdraw"(topics, ids);
    if old_state = 'delivered' and ids is not null then
        insert into public."outbox_control" (topic, key) values (old_topic, old_id || ' copied') on conflict do nothing;
    end if;
end
$_$;

CREATE FUNCTION public.outbox_copy_topics(originals text[]) RETURNS SETOF text
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
begin
    return query
    with recursive live (topic) as (
        (select m.topic from public."outbox" as m where m.state in ('pending', 'processing') order by m.topic limit 1)
        union all
        select (
            select m.topic from public."outbox" as m where m.state in ('pending', 'processing') and m.topic > live.topic order by m.topic limit 1
        )
        from live
        where live.topic is not null
    ),
    held (topic) as (
        (select m.topic from public."outbox" as m where m.state = 'held' order by m.topic limit 1)
        union all
        select (select m.topic from public."outbox" as m where m.state = 'held' and m.topic > held.topic order by m.topic limit 1)
        from held
        where held.topic is not null
    )
    select t.topic::text
    from (select live.topic from live union select held.topic from held) as t
    where strpos(t.topic, '/') > 0
        and (originals is null or substr(t.topic, strpos(t.topic, '/') + 1) = any (originals));
end
$$;

CREATE FUNCTION public.outbox_endpoint_add(tenant text, url text, topics text[] DEFAULT NULL::text[], headers jsonb DEFAULT NULL::jsonb, OUT id text, INOUT secret text DEFAULT NULL::text) RETURNS record
    LANGUAGE plpgsql
    AS $_$
#variable_conflict use_column
declare
    is_own boolean := public."outbox_require_own"('public."outbox_endpoint_add"');
    new_tenant alias for $1;
    new_url alias for $2;
    new_topics alias for $3;
    new_headers alias for $4;
    new_id alias for $5;
    new_secret alias for $6;
    free_slot integer;
begin
    perform public."outbox_require_endpoints"();
    if (octet_length(new_tenant) between 1 and 255 and new_tenant collate "C" !~ '[[:cntrl:]]') is not true then
        raise exception 'invalid endpoint tenant: use 1 to 255 bytes without control characters' using errcode = 'invalid_parameter_value';
    end if;
    perform public."outbox_endpoint_check"(coalesce(new_url, ''), new_topics, new_headers, new_secret);
    new_id := 'ep_' || replace(public."outbox_new_id"()::text, '-', '');
    new_secret := coalesce(new_secret, public."outbox_endpoint_new_secret"());
    -- Another transaction may take a slot first.
    for free_slot in
        select generate_series(1, 100) except select e.slot from public."outbox_endpoints" as e where e.tenant = new_tenant order by 1
    loop
        insert into public."outbox_endpoints" (id, tenant, slot, url, topics, headers, secret)
        values (new_id, new_tenant, free_slot, new_url, coalesce(new_topics, '{*}'), coalesce(new_headers, '{}'), new_secret)
        on conflict (tenant, slot) do nothing;
        if found then
            return;
        end if;
    end loop;
    raise exception 'the tenant already has 100 endpoints, which is the limit; delete one first' using errcode = 'program_limit_exceeded';
end
$_$;

CREATE FUNCTION public.outbox_endpoint_check(url text, topics text[], headers jsonb, secret text) RETURNS void
    LANGUAGE plpgsql STABLE
    AS $_$
declare
    authority text := substring(url collate "C" from '^https?://([^/?]*)');
    problem text;
begin
    if url is not null and (
        length(url) <= 2048
        and url collate "C" !~ '[^!-~]|#'
        and authority collate "C" ~ '^([A-Za-z0-9._-]+|[[][0-9A-Fa-f:.]+[]])(:[1-9][0-9]{0,4})?$'
        and coalesce(substring(authority from ':([0-9]{5})$')::integer, 0) <= 65535
    ) is not true then
        problem := 'URL: use http(s)://host[:port]/path in at most 2048 ASCII characters, without spaces, user or fragment';
    elsif cardinality(topics) not between 1 and 100 or array_ndims(topics) > 1 or exists (
        select
        from unnest(topics) as t (pattern)
        where (octet_length(t.pattern) between 1 and 255 and t.pattern collate "C" !~ '[[:cntrl:]]|[*].') is not true
    ) then
        problem := 'topics: list 1 to 100 patterns of 1 to 255 bytes, with "*" only at the end, as in "orders.*"';
    elsif (
        case when jsonb_typeof(headers) <> 'object' then true else (
            select count(*) > 20 or sum(length(h.key) + length(h.value #>> '{}')) > 16384 or bool_or(
                h.key collate "C" !~ '^[A-Za-z0-9_-]{1,100}$'
                or jsonb_typeof(h.value) <> 'string'
                or (h.value #>> '{}') collate "C" ~ '[^ -~]'
            )
            from jsonb_each(headers) as h
        ) end
    ) then
        problem := 'headers: use an object of at most 20 names such as x-api-key, with ASCII strings of at most 16 KiB in total';
    elsif exists (
        select from jsonb_each(headers) as h where h.key collate "C" ~* '^(webhook|proxy)-' or lower(h.key collate "C") in ('host', 'content-length', 'content-type', 'content-encoding', 'transfer-encoding', 'connection', 'keep-alive', 'te', 'trailer', 'upgrade', 'expect', 'http2-settings', 'idempotency-key')
    ) then
        problem := 'headers: remove those that outboxd sets, such as webhook-*, proxy-*, content-type, host and connection';
    elsif length(secret) not between 8 and 255 or secret collate "C" ~ '[^ -~]|^ | $' then
        problem := 'secret: use 8 to 255 ASCII characters, without spaces around them';
    end if;
    if problem is not null then
        raise exception 'invalid endpoint %', problem using errcode = 'invalid_parameter_value';
    end if;
end
$_$;

CREATE FUNCTION public.outbox_endpoint_copies() RETURNS TABLE(endpoint_id text, tenant text, id text, message_id text, topic text, status text, attempts bigint, created_at timestamp with time zone, last_attempt_at timestamp with time zone, next_attempt_at timestamp with time zone, http_status integer, response text, reason text, error text)
    LANGUAGE sql STABLE
    AS $$
    select
        m.key::text,
        m.headers ->> 'outboxd-tenant',
        m.id::text,
        coalesce(m.headers ->> 'outboxd-original', m.id::text),
        m.headers ->> 'outboxd-topic',
        case m.state when 'held' then 'pending' else m.state::text end,
        m.attempts::bigint,
        m.created_at::timestamptz,
        to_timestamp((m.history -> -1 ->> 'at_ms')::bigint / 1000.0),
        case when m.state = 'pending' or m.state = 'held' and m.available_at > now() then m.available_at::timestamptz end,
        case when m.history -> -1 ->> 'unanswered' is null then (m.history -> -1 ->> 'http_status')::integer end,
        case when m.history -> -1 ->> 'unanswered' is null or m.history -> -1 ->> 'http_status' is null then m.history -> -1 ->> 'response' end,
        m.reason::text,
        m.last_error::text
    from public."outbox" as m
    where m.topic like '%/@endpoints'
$$;

CREATE FUNCTION public.outbox_endpoint_delete(tenant text, id text) RETURNS void
    LANGUAGE plpgsql
    AS $_$
declare
    is_own boolean := public."outbox_require_own"('public."outbox_endpoint_delete"');
begin
    perform public."outbox_endpoint_lock"($1, $2);
    delete from public."outbox_endpoints" as e where e.id = $2;
end
$_$;

CREATE FUNCTION public.outbox_endpoint_disable(tenant text, id text, reason text DEFAULT NULL::text) RETURNS void
    LANGUAGE plpgsql
    AS $_$
declare
    is_own boolean := public."outbox_require_own"('public."outbox_endpoint_disable"');
begin
    perform public."outbox_endpoint_lock"($1, $2);
    update public."outbox_endpoints" as e
    set state = 'disabled', disabled_at = now(), disabled_reason = left(coalesce($3, 'manual'), 255), revision = e.revision + 1, updated_at = now()
    where e.id = $2
        and e.state = 'enabled';
end
$_$;

CREATE FUNCTION public.outbox_endpoint_enable(tenant text, id text) RETURNS void
    LANGUAGE plpgsql
    AS $_$
declare
    is_own boolean := public."outbox_require_own"('public."outbox_endpoint_enable"');
begin
    perform public."outbox_endpoint_lock"($1, $2);
    update public."outbox_endpoints" as e
    set state = 'enabled', disabled_at = null, disabled_reason = null, failing_since = null, last_error = null,
        revision = e.revision + 1, updated_at = now()
    where e.id = $2
        and (e.state = 'disabled' or e.failing_since is not null);
end
$_$;

CREATE FUNCTION public.outbox_endpoint_lock(tenant text, id text) RETURNS text
    LANGUAGE plpgsql
    AS $_$
declare
    old_state text;
begin
    perform public."outbox_require_endpoints"();
    select e.state into old_state from public."outbox_endpoints" as e where e.id = $2 and e.tenant = $1 for no key update;
    if not found then
        raise exception 'endpoint not found: the tenant has none with this ID' using errcode = 'no_data_found';
    end if;
    return old_state;
end
$_$;

CREATE FUNCTION public.outbox_endpoint_new_secret() RETURNS text
    LANGUAGE sql
    AS $$
    select 'whsec_' || encode(substr(sha256(uuid_send(gen_random_uuid()) || uuid_send(gen_random_uuid())), 1, 24), 'base64')
$$;

CREATE FUNCTION public.outbox_endpoint_rotate(tenant text, id text, grace interval DEFAULT NULL::interval, secret text DEFAULT NULL::text) RETURNS text
    LANGUAGE plpgsql
    AS $_$
declare
    is_own boolean := public."outbox_require_own"('public."outbox_endpoint_rotate"');
    new_secret text := coalesce($4, public."outbox_endpoint_new_secret"());
begin
    perform public."outbox_endpoint_lock"($1, $2);
    perform public."outbox_endpoint_check"(null, null, null, new_secret);
    if $3 not between interval '0' and interval '30 days' then
        raise exception 'invalid endpoint grace period: use 0 to 30 days' using errcode = 'invalid_parameter_value';
    end if;
    update public."outbox_endpoints" as e
    set previous_secret = e.secret,
        previous_secret_expires_at = statement_timestamp() + coalesce($3, interval '24 hours'),
        secret = new_secret,
        updated_at = now()
    where e.id = $2
        and e.secret <> new_secret;
    return new_secret;
end
$_$;

CREATE FUNCTION public.outbox_endpoint_test(tenant text, id text) RETURNS uuid
    LANGUAGE plpgsql
    AS $_$
declare
    is_own boolean := public."outbox_require_own"('public."outbox_endpoint_test"');
    message_id uuid := public."outbox_new_id"();
begin
    if public."outbox_endpoint_lock"($1, $2) = 'disabled' then
        raise exception 'the endpoint is disabled; enable it before you send a test event' using errcode = 'object_not_in_prerequisite_state';
    end if;
    insert into public."outbox" (id, topic, payload, headers)
    values (
        message_id, 'outboxd.endpoint.test', ('{"type":"outboxd.endpoint.test","data":{"endpoint_id":' || to_json($2) || '}}')::json,
        jsonb_build_object('outboxd-tenant', $1, 'outboxd-endpoint', $2)
    );
    return message_id;
end
$_$;

CREATE FUNCTION public.outbox_endpoint_update(tenant text, id text, url text DEFAULT NULL::text, topics text[] DEFAULT NULL::text[], headers jsonb DEFAULT NULL::jsonb) RETURNS void
    LANGUAGE plpgsql
    AS $_$
declare
    is_own boolean := public."outbox_require_own"('public."outbox_endpoint_update"');
begin
    perform public."outbox_endpoint_lock"($1, $2);
    perform public."outbox_endpoint_check"($3, $4, $5, null);
    update public."outbox_endpoints" as e
    set failing_since = case when e.url <> $3 and e.state = 'enabled' then null else e.failing_since end,
        last_error = case when e.url <> $3 and e.state = 'enabled' then null else e.last_error end,
        revision = e.revision + case when e.url <> $3 then 1 else 0 end,
        url = coalesce($3, e.url),
        topics = coalesce($4, e.topics),
        headers = coalesce($5, e.headers),
        updated_at = now()
    where e.id = $2;
end
$_$;

CREATE FUNCTION public.outbox_new_id() RETURNS uuid
    LANGUAGE plpgsql PARALLEL SAFE
    AS $$
begin
    return (
        overlay(lpad(to_hex((date_part('epoch', clock_timestamp()) * 4096000)::bigint), 15, '0') placing '7' from 13 for 0)
            || right(gen_random_uuid()::text, 17)
    )::uuid;
end
$$;

CREATE FUNCTION public.outbox_publish(topic text, payload json, key text DEFAULT NULL::text, headers jsonb DEFAULT '{}'::jsonb, dedup_key text DEFAULT NULL::text, delay interval DEFAULT NULL::interval, expires interval DEFAULT NULL::interval) RETURNS uuid
    LANGUAGE plpgsql
    AS $_$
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
            when quote_ident((parse_ident('public."outbox_publish"'))[1]) || '.' || quote_ident((parse_ident('public."outbox_publish"'))[2]) then true
            when quote_ident((parse_ident('public."outbox_publish"'))[2])
                then to_regproc(quote_ident((parse_ident('public."outbox_publish"'))[2])) = to_regproc('public."outbox_publish"')
        end
        and strpos(
            replace(
                lower(replace(left(current_query(), 2000), '"', '') collate "C"),
                lower(' ' || replace('public."outbox_publish"', '"', '') collate "C"),
                ''
            ),
            lower('.' || (parse_ident('public."outbox_publish"'))[2] collate "C")
        ) = 0
    ) is not true then
        is_own := public."outbox_require_own"('public."outbox_publish"');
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
        insert into public."outbox" (topic, payload, key, headers, dedup_key, available_at, expires_at)
        values (new_topic, new_payload, new_key, coalesce(new_headers, '{}'), null, now() + coalesce(new_delay, interval '0'), now() + new_expires)
        returning id into strict message_id;
        return message_id;
    end if;
    -- The row that holds the dedup key may vanish between the two statements: then try again.
    for try in 1..10 loop
        insert into public."outbox" (topic, payload, key, headers, dedup_key, available_at, expires_at)
        values (
            new_topic, new_payload, new_key, coalesce(new_headers, '{}'), new_dedup_key,
            now() + coalesce(new_delay, interval '0'), now() + new_expires
        )
        on conflict do nothing
        returning id into message_id;
        if message_id is null then
            select id into message_id
            from public."outbox" as other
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
$_$;

CREATE FUNCTION public.outbox_publish_binary(topic text, payload bytea, content_type text, key text DEFAULT NULL::text, headers jsonb DEFAULT '{}'::jsonb, dedup_key text DEFAULT NULL::text, delay interval DEFAULT NULL::interval, expires interval DEFAULT NULL::interval) RETURNS uuid
    LANGUAGE plpgsql
    AS $_$
declare
    is_own boolean := public."outbox_require_own"('public."outbox_publish_binary"');
    callers_max text := coalesce(current_setting('outboxd.payload_max', true), '');
    bytes_max bigint := coalesce(nullif(callers_max, ''), '1048576')::bigint;
    stored text;
    message_id uuid;
begin
    perform public."outbox_require_features"('publishing binary payloads');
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
    message_id := public."outbox_publish"(
        topic, stored::json, key, coalesce(headers, '{}') || jsonb_build_object('outboxd-content-type', content_type),
        dedup_key, delay, expires
    );
    perform set_config('outboxd.payload_max', callers_max, true);
    return message_id;
end
$_$;

CREATE FUNCTION public.outbox_replace(topic text, replace_key text, payload json, key text DEFAULT NULL::text, headers jsonb DEFAULT '{}'::jsonb, delay interval DEFAULT NULL::interval, max_wait interval DEFAULT NULL::interval, expires interval DEFAULT NULL::interval, dedup_key text DEFAULT NULL::text) RETURNS uuid
    LANGUAGE plpgsql
    AS $_$
#variable_conflict use_column
declare
    is_own boolean := public."outbox_require_own"('public."outbox_replace"');
    new_topic alias for $1;
    new_replace_key alias for $2;
    new_payload alias for $3;
    new_key alias for $4;
    new_headers alias for $5;
    new_delay alias for $6;
    new_max_wait alias for $7;
    new_expires alias for $8;
    new_dedup_key alias for $9;
    moment timestamptz := statement_timestamp();
    old record;
    last_state text;
    spared_state text;
    new_spared_id uuid;
    new_first_at timestamptz;
    new_due_at timestamptz;
    new_is_forced boolean;
    new_id uuid;
    superseded uuid[];
begin
    perform public."outbox_require_features"('replace');
    if coalesce(new_topic, '') = '' or coalesce(new_replace_key, '') = '' then
        raise exception 'replace needs a topic and a replace key' using errcode = 'invalid_parameter_value';
    elsif new_dedup_key is not null then
        raise exception 'a replace key cannot be combined with a dedup key; use one of them' using errcode = 'invalid_parameter_value';
    elsif new_max_wait < interval '0' then
        raise exception 'max_wait is negative' using errcode = 'invalid_parameter_value';
    end if;
    -- As in the publish function, which would mistake the write below for the caller's.
    if pg_current_xact_id_if_assigned() is null and pg_trigger_depth() = 0 then
        perform set_config('outboxd.published_first_at', statement_timestamp()::text, true);
    end if;
    insert into public."outbox_replacements" as r (topic, replace_key)
    values (new_topic, new_replace_key)
    on conflict (topic, replace_key) do update set is_forced = r.is_forced
    returning r.* into old;

    select case when m.state in ('processing', 'delivered') then 'started' when m.attempts > 0 or m.state = 'dead' then 'failed' else 'new' end
    into last_state from public."outbox" as m where m.id = old.message_id;
    select case when m.state in ('processing', 'delivered') then 'started' when m.attempts > 0 or m.state = 'dead' then 'failed' else 'new' end
    into spared_state from public."outbox" as m where m.id = old.spared_id;
    new_spared_id := case
        when spared_state = 'new' then old.spared_id
        when old.is_forced and old.due_at <= moment and last_state is distinct from 'failed' then old.message_id
        when spared_state is distinct from 'failed' then old.spared_id
    end;
    new_first_at := case when last_state = 'new' and new_spared_id is distinct from old.message_id then old.first_at else moment end;
    new_is_forced := coalesce(new_first_at + new_max_wait <= moment + coalesce(new_delay, interval '0'), false);
    new_due_at := case
        when new_is_forced then new_first_at + new_max_wait
        when new_delay > interval '0' then moment + new_delay
        else least(new_first_at, moment)
    end;

    -- Intervals of days would depend on daylight saving time.
    new_id := public."outbox_publish"(
        new_topic, new_payload, coalesce(new_key, new_replace_key), new_headers, null,
        make_interval(secs => extract(epoch from new_due_at) - extract(epoch from now())), new_expires
    );
    update public."outbox_replacements" as r
    set message_id = new_id, spared_id = new_spared_id, first_at = new_first_at, due_at = new_due_at, is_forced = new_is_forced
    where r.topic = new_topic and r.replace_key = new_replace_key;
    if new_spared_id = old.message_id then
        insert into public."outbox_control" (topic, key) values (new_topic, new_spared_id || ' spared') on conflict do nothing;
    end if;
    superseded := array[old.message_id, case when spared_state = 'failed' then old.spared_id end];
    superseded := array_remove(array_remove(superseded, null), new_spared_id);
    if superseded <> '{}' then
        perform public."outbox_withdraw"(array_fill(new_topic, array[cardinality(superseded)]), superseded);
    end if;
    return new_id;
end
$_$;

CREATE FUNCTION public.outbox_require_endpoints() RETURNS void
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
    -- An outbox whose tables were emptied has no older relays.
    if (select max(works_with) from public."outbox_versions") < 7 then
        raise exception 'endpoints are not enabled: stop all older relays, then run "outboxd migrate --enable-features"'
            using errcode = 'object_not_in_prerequisite_state';
    end if;
end
$$;

CREATE FUNCTION public.outbox_require_features(feature text) RETURNS void
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
    -- An outbox whose tables were emptied has no older relays.
    if (select max(works_with) from public."outbox_versions") < 6 then
        raise exception '% is not enabled: stop all older relays, then run "outboxd migrate --enable-features"', feature
            using errcode = 'object_not_in_prerequisite_state';
    end if;
end
$$;

CREATE FUNCTION public.outbox_require_own(routine text, bound regproc DEFAULT NULL::regproc) RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $$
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
$$;

CREATE FUNCTION public.outbox_wake() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
declare
    said text;
begin
    if pg_sequence_last_value('public."outbox_asleep"'::regclass) > extract(epoch from clock_timestamp()) * 1000
        and current_setting('outboxd.woken', true) is distinct from 'outboxd:public.outbox'
        and pg_notification_queue_usage() < 0.9
    then
        said := set_config('outboxd.woken', 'outboxd:public.outbox', true);
        -- There is no query at the commit of a single statement in the extended protocol.
        if coalesce(current_query(), '') !~* 'prepare\s+transaction' then
            if pg_try_advisory_xact_lock(1869968482, tg_relid::integer)
                and (pg_try_advisory_xact_lock(1869968482, 1) or pg_try_advisory_xact_lock(1869968482, 2))
            then
                perform pg_notify('outboxd:public.outbox', '');
            end if;
        end if;
    end if;
    return null;
end
$$;

CREATE FUNCTION public.outbox_withdraw(topics text[], ids uuid[], OUT cancelled integer, OUT attempted integer, OUT in_flight integer) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
declare
    removed uuid[];
begin
    with deleted as (
        delete from public."outbox" as m
        where m.id = any (array(
            select l.id from public."outbox" as l where l.id = any (ids) and l.state not in ('processing', 'delivered') order by l.id for update
        ))
        returning m.id, m.attempts > 0 or m.reason is not null as was_attempted
    )
    select coalesce(array_agg(d.id), '{}'), count(*) filter (where not d.was_attempted), count(*) filter (where d.was_attempted)
    into removed, cancelled, attempted
    from deleted as d;
    -- The exception: a cancelled message must not suppress a new one as its duplicate.
    update public."outbox" as m set dedup_key = null where m.id = any (ids) and m.dedup_key is not null and m.state <> 'delivered';
    -- A message that is gone was delivered just now, unless another transaction has cancelled it.
    select count(*) into in_flight
    from unnest(topics, ids) as n (topic, id)
    where n.id not in (select unnest(removed))
        and (
            (select 1 from public."outbox" as m where m.id = n.id) is not null
            or (select 1 from public."outbox_control" as c where c.topic = n.topic and c.key = n.id || ' deleted') is null
        );
    insert into public."outbox_control" (topic, key)
    select n.topic, n.id || case when n.id in (select unnest(removed)) then ' deleted' else '' end
    from unnest(topics, ids) as n (topic, id)
    order by n.id
    on conflict do nothing;
end
$$;

CREATE SEQUENCE public.outbox_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;

SET default_tablespace = '';

SET default_table_access_method = heap;

CREATE TABLE public.outbox (
    id uuid DEFAULT public.outbox_new_id() NOT NULL,
    topic text NOT NULL,
    payload json NOT NULL,
    key text,
    headers jsonb DEFAULT '{}'::jsonb NOT NULL,
    dedup_key text,
    state text DEFAULT 'pending'::text NOT NULL,
    attempts integer DEFAULT 0 NOT NULL,
    available_at timestamp with time zone DEFAULT now() NOT NULL,
    lease_id uuid,
    lapses integer DEFAULT 0 NOT NULL,
    last_error text,
    reason text,
    expires_at timestamp with time zone,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    delivered_at timestamp with time zone,
    dead_at timestamp with time zone,
    history jsonb DEFAULT '[]'::jsonb NOT NULL,
    seq bigint DEFAULT nextval('public.outbox_seq'::regclass) NOT NULL,
    checkpoint bytea
)
WITH (fillfactor='80', autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='1000', autovacuum_vacuum_cost_delay='1', autovacuum_analyze_scale_factor='0.05');

CREATE SEQUENCE public.outbox_asleep
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;

CREATE TABLE public.outbox_control (
    topic text NOT NULL,
    key text DEFAULT ''::text NOT NULL,
    paused_at timestamp with time zone
);

CREATE VIEW public.outbox_endpoint_deliveries AS
 SELECT outbox_endpoint_copies.endpoint_id,
    outbox_endpoint_copies.tenant,
    outbox_endpoint_copies.id,
    outbox_endpoint_copies.message_id,
    outbox_endpoint_copies.topic,
    outbox_endpoint_copies.status,
    outbox_endpoint_copies.attempts,
    outbox_endpoint_copies.created_at,
    outbox_endpoint_copies.last_attempt_at,
    outbox_endpoint_copies.next_attempt_at,
    outbox_endpoint_copies.http_status,
    outbox_endpoint_copies.response,
    outbox_endpoint_copies.reason,
    outbox_endpoint_copies.error
   FROM public.outbox_endpoint_copies() outbox_endpoint_copies(endpoint_id, tenant, id, message_id, topic, status, attempts, created_at, last_attempt_at, next_attempt_at, http_status, response, reason, error)
  WHERE public.outbox_require_own('public."outbox_endpoint_copies"'::text, 'public.outbox_endpoint_copies'::regproc);

COMMENT ON VIEW public.outbox_endpoint_deliveries IS 'outboxd revision 5';

CREATE TABLE public.outbox_endpoints (
    id text NOT NULL,
    tenant text NOT NULL,
    slot integer NOT NULL,
    url text NOT NULL,
    topics text[] DEFAULT '{*}'::text[] NOT NULL,
    headers jsonb DEFAULT '{}'::jsonb NOT NULL,
    secret text NOT NULL,
    previous_secret text,
    previous_secret_expires_at timestamp with time zone,
    state text DEFAULT 'enabled'::text NOT NULL,
    disabled_at timestamp with time zone,
    disabled_reason text,
    failing_since timestamp with time zone,
    last_error text,
    revision bigint DEFAULT 1 NOT NULL,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL,
    CONSTRAINT outbox_endpoints_state_check CHECK ((state = ANY (ARRAY['enabled'::text, 'disabled'::text])))
);

CREATE TABLE public.outbox_interventions (
    id text NOT NULL,
    made_at timestamp with time zone NOT NULL,
    who text NOT NULL,
    via text NOT NULL,
    action text NOT NULL,
    what text NOT NULL,
    changed bigint
);

CREATE TABLE public.outbox_keys (
    topic text NOT NULL,
    key text NOT NULL,
    head uuid,
    free_at timestamp with time zone DEFAULT now() NOT NULL,
    holds bigint DEFAULT 0 NOT NULL,
    turns uuid[] DEFAULT '{}'::uuid[] NOT NULL,
    failures integer DEFAULT 0 NOT NULL,
    cause text,
    is_free boolean GENERATED ALWAYS AS ((head IS NULL)) STORED NOT NULL
)
WITH (fillfactor='50', autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='1000', autovacuum_vacuum_cost_delay='1', autovacuum_analyze_scale_factor='0.05');

CREATE TABLE public.outbox_limits (
    name text NOT NULL,
    revision bigint NOT NULL,
    relay_shares text NOT NULL
);

CREATE TABLE public.outbox_replacements (
    topic text NOT NULL,
    replace_key text NOT NULL,
    message_id uuid,
    spared_id uuid,
    first_at timestamp with time zone DEFAULT now() NOT NULL,
    due_at timestamp with time zone DEFAULT now() NOT NULL,
    is_forced boolean DEFAULT false NOT NULL
)
WITH (fillfactor='80');

CREATE TABLE public.outbox_schedules (
    name text NOT NULL,
    timetable text NOT NULL,
    since_ms bigint NOT NULL,
    last_tick_ms bigint
);

CREATE UNLOGGED TABLE public.outbox_sleepers (
    relay uuid NOT NULL,
    until timestamp with time zone NOT NULL
);

CREATE TABLE public.outbox_tallies (
    slot_ms bigint NOT NULL,
    slot bigint NOT NULL,
    topic text NOT NULL,
    cause text NOT NULL,
    delivered bigint NOT NULL,
    failed bigint NOT NULL,
    waited_ms bigint NOT NULL
);

CREATE TABLE public.outbox_versions (
    version integer NOT NULL,
    works_with integer NOT NULL,
    applied_at timestamp with time zone DEFAULT now() NOT NULL
);

INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f54b-3749-7be7-84b5-6342f979b325', 'orders', '{"name": "delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', 'order-1', 'delivered', 1, '2027-01-08 12:34:47.020083+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:36.994478+00', '2027-01-08 12:34:37.072337+00', NULL, '[{"at_ms": 1799411677072, "digest": "7b4ca59d9afa9e2f158ec385f5a8d2d36b7071934ba41303177b482806c94b32", "result": "delivered", "attempt": 1, "took_ms": 20, "response": "status 200 for delivered", "http_status": 200}]', 1, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f54b-37ec-7516-89f7-2d27a9d75fbc', 'orders', '{"name": "dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"region": "Zürich"}', NULL, 'dead', 1, '2027-01-08 12:34:47.176471+00', NULL, 0, 'answered 410: status 410 for dead', 'cancelled', NULL, '2027-01-08 12:34:37.149183+00', NULL, '2027-01-08 12:34:37.200774+00', '[{"at_ms": 1799411677201, "error": "answered 410: status 410 for dead", "digest": "7b4ca59d9afa9e2f158ec385f5a8d2d36b7071934ba41303177b482806c94b32", "reason": "cancelled", "result": "dead", "attempt": 1, "took_ms": 11, "response": "status 410 for dead", "http_status": 410}]', 3, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f54b-37e8-76b8-a2bd-5ec3a6772789', 'orders', '{"name": "retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"region": "Zürich"}', NULL, 'pending', 1, '2027-01-08 12:35:37.210191+00', NULL, 0, 'answered 500: status 500 for retrying', 'retry', NULL, '2027-01-08 12:34:37.149183+00', NULL, NULL, '[{"at_ms": 1799411677210, "error": "answered 500: status 500 for retrying", "digest": "7b4ca59d9afa9e2f158ec385f5a8d2d36b7071934ba41303177b482806c94b32", "reason": "retry", "result": "retry", "attempt": 1, "took_ms": 18, "response": "status 500 for retrying", "http_status": 500}]', 2, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f54b-386d-72f5-983a-2f66b802a24d', 'orders', '{"name": "expired",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'delivered', 1, '2027-01-08 12:34:47.380322+00', NULL, 0, NULL, NULL, '2027-01-08 12:34:37.387709+00', '2027-01-08 12:34:37.287709+00', '2027-01-08 12:34:37.403589+00', NULL, '[{"at_ms": 1799411677404, "digest": "7b4ca59d9afa9e2f158ec385f5a8d2d36b7071934ba41303177b482806c94b32", "result": "delivered", "attempt": 1, "took_ms": 19, "response": "status 200 for expired", "http_status": 200}]', 5, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f54b-3954-7428-a16f-1840e70473f5', 'ledger', '{"name": "blocked-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'held', 0, '2027-01-08 12:34:37.511828+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:37.511828+00', NULL, NULL, '[]', 7, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f54b-3956-7ddb-8985-d5ef7aa44b9e', 'ledger', '{"name": "blocked-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'held', 0, '2027-01-08 12:34:37.511828+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:37.511828+00', NULL, NULL, '[]', 8, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f54b-3950-7076-bbd3-15e001160cc0', 'ledger', '{"name": "blocked-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'dead', 1, '2027-01-08 12:34:47.555721+00', NULL, 0, 'answered 410: status 410 for blocked-1', 'cancelled', NULL, '2027-01-08 12:34:37.511828+00', NULL, '2027-01-08 12:34:37.578491+00', '[{"at_ms": 1799411677578, "error": "answered 410: status 410 for blocked-1", "digest": "41945c33849c4eff0a1e0a3447e0f812f2333a4ee3663f8d3b0a865a920ff0e6", "reason": "cancelled", "result": "dead", "attempt": 1, "took_ms": 9, "response": "status 410 for blocked-1", "http_status": 410}]', 6, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f54b-37ee-7d1a-b4ba-003d8b0865a6', 'orders', '{"name": "discarded",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"region": "Zürich"}', NULL, 'dead', 1, '2027-01-08 12:34:47.176471+00', NULL, 0, 'discarded by a person', 'discarded', NULL, '2027-01-08 12:34:37.149183+00', NULL, '2027-01-08 12:34:38.003405+00', '[{"at_ms": 1799411677210, "error": "answered 410: status 410 for discarded", "digest": "7b4ca59d9afa9e2f158ec385f5a8d2d36b7071934ba41303177b482806c94b32", "reason": "cancelled", "result": "dead", "attempt": 1, "took_ms": 15, "response": "status 410 for discarded", "http_status": 410}]', 4, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f54b-39c6-7c20-9159-6a81385ec294', 'ledger', '{"name": "retrying-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'retrying', '{}', NULL, 'held', 0, '2027-01-08 12:34:37.630459+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:37.630459+00', NULL, NULL, '[]', 10, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f54b-39c3-7ad9-abaf-00f2543d9b8d', 'ledger', '{"name": "retrying-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'retrying', '{}', NULL, 'pending', 1, '2027-01-08 12:35:37.663919+00', NULL, 0, 'answered 500: status 500 for retrying-1', 'retry', NULL, '2027-01-08 12:34:37.630459+00', NULL, NULL, '[{"at_ms": 1799411677664, "error": "answered 500: status 500 for retrying-1", "digest": "41945c33849c4eff0a1e0a3447e0f812f2333a4ee3663f8d3b0a865a920ff0e6", "reason": "retry", "result": "retry", "attempt": 1, "took_ms": 11, "response": "status 500 for retrying-1", "http_status": 500}]', 9, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f54b-3a55-7e45-8740-6be61d383dda', 'quotas', '{"name": "throttled-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'throttled', '{}', NULL, 'pending', 1, '2027-01-08 12:35:37.860578+00', NULL, 0, 'answered 429: status 429 for throttled-1', 'retry', NULL, '2027-01-08 12:34:37.772324+00', NULL, NULL, '[{"at_ms": 1799411677861, "error": "answered 429: status 429 for throttled-1", "digest": "3f753e0a3b6e427dad6fb12f6d5d305819bd1e0a899181f151ebbb9755eb4cd9", "reason": "retry", "result": "retry", "attempt": 1, "took_ms": 24, "response": "status 429 for throttled-1", "http_status": 429}]', 11, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f54b-3b95-707a-9d5f-9b11ed412056', 'orders', '{"name": "in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'processing', 1, '2027-01-08 12:34:48.107627+00', '48d50425-d454-4a1e-9c6b-d05c81859b2c', 0, NULL, NULL, NULL, '2027-01-08 12:34:38.097729+00', NULL, NULL, '[]', 12, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f54b-3bef-7010-82ee-7e76ef46ee4a', 'ledger', '{"name": "in-flight-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'in-flight', '{}', NULL, 'held', 0, '2027-01-08 12:34:38.177911+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:38.177911+00', NULL, NULL, '[]', 14, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f54b-3be7-7de3-ba12-3c8e6c398024', 'ledger', '{"name": "in-flight-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'in-flight', '{}', NULL, 'processing', 1, '2027-01-08 12:34:48.204814+00', '3ed1e159-d3bf-47b5-a4a7-572746a8fa89', 0, NULL, NULL, NULL, '2027-01-08 12:34:38.177911+00', NULL, NULL, '[]', 13, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f54b-3dc8-7991-a80c-c3ce60274533', 'orders', '{"name": "waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'customer-7', '{"region": "Zürich"}', NULL, 'pending', 0, '2027-01-08 12:34:38.660903+00', NULL, 0, NULL, NULL, '2126-12-15 12:34:38.660903+00', '2027-01-08 12:34:38.660903+00', NULL, NULL, '[]', 15, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f54b-3e14-74fd-bfc0-a49a1da2a6db', 'orders', '{"name": "delayed",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'pending', 0, '2126-12-15 12:34:38.734466+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:38.734466+00', NULL, NULL, '[]', 16, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f54b-3e67-79be-a1d7-cecf8777c07d', 'reports', '{"name": "paused",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'pending', 0, '2027-01-08 12:34:38.81958+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:38.81958+00', NULL, NULL, '[]', 17, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f54b-3e9c-7466-a989-6fdce422440d', 'ledger', '{"name": "blocked-4",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'pending', 0, '2027-01-08 12:34:38.872553+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:38.872553+00', NULL, NULL, '[]', 18, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f54b-3edc-77e3-8ce0-2ee002d88b57', 'ledger', '{"name": "waiting-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'waiting', '{}', NULL, 'pending', 0, '2027-01-08 12:34:38.936862+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:38.936862+00', NULL, NULL, '[]', 19, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f54b-3ee2-7b68-b49f-94ded1260bf7', 'ledger', '{"name": "waiting-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'waiting', '{}', NULL, 'pending', 0, '2027-01-08 12:34:38.936862+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:38.936862+00', NULL, NULL, '[]', 20, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f54b-3ee3-741c-b527-c15a38c2089a', 'ledger', '{"name": "waiting-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'waiting', '{}', NULL, 'pending', 0, '2027-01-08 12:34:38.936862+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:38.936862+00', NULL, NULL, '[]', 21, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f54b-3f1d-71c6-a2f0-c26d7339ca27', 'quotas', '{"name": "throttled-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'throttled', '{}', NULL, 'pending', 0, '2027-01-08 12:34:39.001128+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:39.001128+00', NULL, NULL, '[]', 22, NULL);

INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('reports', '', '2027-01-08 12:34:38.035841+00');

INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('ledger', 'Zoë', '01a2f54b-3950-7076-bbd3-15e001160cc0', '2027-01-08 12:34:37.550438+00', 1, '{}', 0, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('ledger', 'retrying', '01a2f54b-39c3-7ad9-abaf-00f2543d9b8d', '2027-01-08 12:34:37.64587+00', 1, '{}', 1, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('quotas', 'throttled', NULL, '2027-01-08 12:35:37.860578+00', 0, '{}', 5, 'retry-after');
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('ledger', 'in-flight', '01a2f54b-3be7-7de3-ba12-3c8e6c398024', '2027-01-08 12:34:38.203846+00', 1, '{}', 0, NULL);

INSERT INTO public.outbox_sleepers (relay, until) VALUES ('2acff625-18f6-41fe-924a-0d76855d00be', '2027-01-08 12:34:51.868487+00');

INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (1, 1, '2027-01-08 12:34:35.242861+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (2, 1, '2027-01-08 12:34:35.242861+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (3, 1, '2027-01-08 12:34:35.242861+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (4, 1, '2027-01-08 12:34:35.242861+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (5, 1, '2027-01-08 12:34:39.546495+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (6, 1, '2027-01-08 12:34:39.546495+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (7, 1, '2027-01-08 12:34:39.546495+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (8, 1, '2027-01-08 12:34:39.546495+00');

SELECT pg_catalog.setval('public.outbox_asleep', 1799411691868, true);

SELECT pg_catalog.setval('public.outbox_seq', 22, true);

ALTER TABLE ONLY public.outbox_control
    ADD CONSTRAINT outbox_control_pkey PRIMARY KEY (topic, key);

ALTER TABLE ONLY public.outbox_endpoints
    ADD CONSTRAINT outbox_endpoints_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.outbox_endpoints
    ADD CONSTRAINT outbox_endpoints_tenant_slot_key UNIQUE (tenant, slot);

ALTER TABLE ONLY public.outbox_interventions
    ADD CONSTRAINT outbox_interventions_made_at_id_key UNIQUE (made_at, id);

ALTER TABLE ONLY public.outbox_interventions
    ADD CONSTRAINT outbox_interventions_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.outbox_keys
    ADD CONSTRAINT outbox_keys_pkey PRIMARY KEY (topic, key);

ALTER TABLE ONLY public.outbox_limits
    ADD CONSTRAINT outbox_limits_pkey PRIMARY KEY (name);

ALTER TABLE ONLY public.outbox
    ADD CONSTRAINT outbox_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.outbox_replacements
    ADD CONSTRAINT outbox_replacements_pkey PRIMARY KEY (topic, replace_key);

ALTER TABLE ONLY public.outbox_schedules
    ADD CONSTRAINT outbox_schedules_pkey PRIMARY KEY (name);

ALTER TABLE ONLY public.outbox_sleepers
    ADD CONSTRAINT outbox_sleepers_pkey PRIMARY KEY (relay);

ALTER TABLE ONLY public.outbox_tallies
    ADD CONSTRAINT outbox_tallies_pkey PRIMARY KEY (slot_ms, slot, topic, cause);

ALTER TABLE ONLY public.outbox_versions
    ADD CONSTRAINT outbox_versions_pkey PRIMARY KEY (version);

ALTER TABLE public.outbox
    ADD CONSTRAINT outboxd_row CHECK (((topic <> ''::text) AND (state = ANY (ARRAY['pending'::text, 'processing'::text, 'held'::text, 'delivered'::text, 'dead'::text])) AND (attempts >= 0) AND (lapses >= 0) AND (jsonb_typeof(headers) = 'object'::text) AND (jsonb_typeof(history) = 'array'::text))) NOT VALID;

CREATE INDEX outbox_dead ON public.outbox USING btree (dead_at) WHERE (state = 'dead'::text);

CREATE UNIQUE INDEX outbox_dedup ON public.outbox USING btree (dedup_key, topic) WHERE (dedup_key IS NOT NULL);

CREATE INDEX outbox_delivered ON public.outbox USING btree (delivered_at) WHERE (state = 'delivered'::text);

CREATE INDEX outbox_due ON public.outbox USING btree (topic, available_at, id) WHERE (state = ANY (ARRAY['pending'::text, 'processing'::text]));

CREATE INDEX outbox_failing ON public.outbox_keys USING btree (topic, key) WHERE (failures > 0);

CREATE INDEX outbox_free ON public.outbox_keys USING btree (topic, free_at, key) WHERE is_free;

CREATE INDEX outbox_held ON public.outbox USING btree (topic, key, seq, id) WHERE (state = 'held'::text);

CREATE INDEX outbox_waiting ON public.outbox USING btree (topic, key, seq, id) WHERE ((key IS NOT NULL) AND (state = ANY (ARRAY['pending'::text, 'held'::text])));

CREATE CONSTRAINT TRIGGER outboxd_alone AFTER INSERT ON public.outbox DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN ((current_setting('outboxd.published_first_at'::text, true) <> ''::text)) EXECUTE FUNCTION public.outbox_alone();

CREATE CONSTRAINT TRIGGER outboxd_wake AFTER INSERT ON public.outbox DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN (((new.available_at <= statement_timestamp()) AND ((pg_sequence_last_value('public.outbox_asleep'::regclass))::double precision > (date_part('epoch'::text, clock_timestamp()) * (1000)::double precision)))) EXECUTE FUNCTION public.outbox_wake();

GRANT USAGE ON SEQUENCE public.outbox_seq TO PUBLIC;

GRANT SELECT ON SEQUENCE public.outbox_asleep TO PUBLIC;

GRANT SELECT ON TABLE public.outbox_endpoint_deliveries TO PUBLIC;
