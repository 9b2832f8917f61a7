-- Written by eb63d810. Don't edit this file: see ../README.md.
-- sent /acme webhook-delivered 01a2f545-3b71-7c5e-b4bb-56e319d306d8
-- sent /acme webhook-retrying 01a2f545-3dc9-7841-a435-e83b090fc724
-- sent /crm copy-dead 01a2f545-3727-7445-9404-50a30a3ccde4
-- sent /crm copy-in-flight 01a2f545-4f83-7a76-b022-bc16416fffca
-- sent /crm copy-ordered-1 01a2f545-38a0-7683-8e90-9ac384267f77
-- sent /crm copy-ordered-2 01a2f545-38d5-7b8d-8645-ba7356bd87ac
-- sent /crm copy-retrying 01a2f545-3710-7b6c-9967-0162d3fd6b8d
-- sent /initech webhook-in-flight 01a2f545-54c6-7e72-8ea0-9be5c4a7e572
-- sent /lake copy-dead 01a2f545-3727-7989-939a-59dbdf3d0e23
-- sent /lake copy-in-flight 01a2f545-4f83-7e66-819b-58c4963cd5a7
-- sent /lake copy-ordered-1 01a2f545-38a0-79a5-9f2d-65054241c6b7
-- sent /lake copy-retrying 01a2f545-3711-717c-a189-b77d27f73c7c
-- sent /ledger blocked-1 01a2f545-3261-7fc2-887e-098ab808b6a6
-- sent /ledger in-flight-1 01a2f545-4c9b-7239-8d48-1f0cd4081056
-- sent /ledger retrying-1 01a2f545-341f-7ddf-b996-aab168041771
-- sent /orders cancelled-in-flight 01a2f545-523f-7c9f-acee-6e33cd0093fd
-- sent /orders dead 01a2f545-2f4b-701c-8268-14246144551d
-- sent /orders delivered 01a2f545-2d15-7614-9e81-f000b67a943d
-- sent /orders discarded 01a2f545-2f4c-71df-8b2b-67c8eb97bd7f
-- sent /orders expired 01a2f545-30d3-7a31-ba92-60f132b5ed1a
-- sent /orders in-flight 01a2f545-4a81-705a-9700-ed9cc7e8cb51
-- sent /orders retrying 01a2f545-2f42-7a08-b7dc-f355589a7fc9
-- sent /quotas throttled-1 01a2f545-3595-741c-879b-2a9f7898c04e
-- sent /steps/1 checkpoint 01a2f545-3a0d-716c-806d-3add48c57527
-- sent /steps/2 checkpoint 01a2f545-3a0d-716c-806d-3add48c57527-s1
-- sent /ticks unnamed 01a2f545-2884-7841-9c81-c4ce9776641e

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
        raise exception 'a message was published outside the transaction that it tells about'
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
    old_topic alias for $1;
    old_key alias for $2;
    topics text[];
    ids uuid[];
begin
    perform "public"."outbox_require_features"('cancel');
    if old_topic is null or old_key is null then
        raise exception 'cancel needs a topic and a key; cancel a message without a key by its ID' using errcode = 'null_value_not_allowed';
    end if;
    select array_agg(m.topic), array_agg(m.id) into topics, ids
    from (select old_topic union all select * from "public"."outbox_copy_topics"(array[old_topic])) as t (topic)
    cross join lateral (
        select w.id, w.topic, w.headers
        from "public"."outbox" as w
        where w.topic = t.topic and w.key = old_key and w.state in ('pending', 'held')
        union all
        -- No index finds these by key, since it would slow down claims. Their due time is the end of their lease, which is at
        -- most five minutes away unless a relay has recorded a longer one.
        select p.id, p.topic, p.headers
        from "public"."outbox" as p
        where p.topic = t.topic
            and p.key = old_key
            and p.state = 'processing'
            and p.available_at <= (
                select case count(*) when 0 then clock_timestamp() + interval '5 minutes' else 'infinity' end
                from "public"."outbox_control" as c
                where c.topic = '' and c.key = 'long lease'
            )
    ) as m
    where m.topic = old_topic or m.headers ->> 'outboxd-original' is not null;
    select * into cancelled, attempted, in_flight from "public"."outbox_withdraw"(topics, ids);
end
$_$;

CREATE FUNCTION public.outbox_cancel_id(id uuid, OUT cancelled integer, OUT attempted integer, OUT in_flight integer) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $_$
#variable_conflict use_column
declare
    old_id alias for $1;
    topics text[];
    ids uuid[];
begin
    perform "public"."outbox_require_features"('cancel');
    if old_id is null then
        raise exception 'cancel needs a message ID' using errcode = 'null_value_not_allowed';
    end if;
    with original as materialized (
        select m.id, m.topic::text, m.state from "public"."outbox" as m where m.id = old_id
    )
    select array_agg(m.topic), array_agg(m.id) into topics, ids
    from (
        select o.id, o.topic from original as o where o.state in ('pending', 'processing', 'held')
        union all
        select c.id, t.topic
        from "public"."outbox_copy_topics"((select array[o.topic] from original as o)) as t (topic)
        cross join lateral (
            select l.id, l.headers from "public"."outbox" as l where l.topic = t.topic and l.state in ('pending', 'processing')
            union all
            select h.id, h.headers from "public"."outbox" as h where h.topic = t.topic and h.state = 'held'
        ) as c
        where not exists (select from original as o where o.state <> 'delivered')
            and c.headers ->> 'outboxd-original' = old_id::text
    ) as m;
    select * into cancelled, attempted, in_flight from "public"."outbox_withdraw"(topics, ids);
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
        (select m.topic from "public"."outbox" as m where m.state in ('pending', 'processing') order by m.topic limit 1)
        union all
        select (
            select m.topic from "public"."outbox" as m where m.state in ('pending', 'processing') and m.topic > live.topic order by m.topic limit 1
        )
        from live
        where live.topic is not null
    ),
    held (topic) as (
        (select m.topic from "public"."outbox" as m where m.state = 'held' order by m.topic limit 1)
        union all
        select (select m.topic from "public"."outbox" as m where m.state = 'held' and m.topic > held.topic order by m.topic limit 1)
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
    new_tenant alias for $1;
    new_url alias for $2;
    new_topics alias for $3;
    new_headers alias for $4;
    new_id alias for $5;
    new_secret alias for $6;
    free_slot integer;
begin
    perform "public"."outbox_require_endpoints"();
    if (octet_length(new_tenant) between 1 and 255 and new_tenant collate "C" !~ '[[:cntrl:]]') is not true then
        raise exception 'invalid endpoint tenant: use 1 to 255 bytes without control characters' using errcode = 'invalid_parameter_value';
    end if;
    perform "public"."outbox_endpoint_check"(coalesce(new_url, ''), new_topics, new_headers, new_secret);
    new_id := 'ep_' || replace("public"."outbox_new_id"()::text, '-', '');
    new_secret := coalesce(new_secret, "public"."outbox_endpoint_new_secret"());
    -- Another transaction may take a slot first.
    for free_slot in
        select generate_series(1, 100) except select e.slot from "public"."outbox_endpoints" as e where e.tenant = new_tenant order by 1
    loop
        insert into "public"."outbox_endpoints" (id, tenant, slot, url, topics, headers, secret)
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
    elsif length(rtrim(secret, '=')) - 6 not between 32 and 86
        or secret collate "C" !~ '^whsec_([A-Za-z0-9+/]{4})*([A-Za-z0-9+/][AQgw]==|[A-Za-z0-9+/]{2}[AEIMQUYcgkosw048]=)?$'
    then
        problem := 'secret: use "whsec_" followed by 24 to 64 bytes in base64';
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
        case when m.state in ('pending', 'held') then m.available_at::timestamptz end,
        case when m.history -> -1 ->> 'unanswered' is null then (m.history -> -1 ->> 'http_status')::integer end,
        case when m.history -> -1 ->> 'unanswered' is null then m.history -> -1 ->> 'response' end,
        m.reason::text,
        m.last_error::text
    from "public"."outbox" as m
    where m.topic like '%/@endpoints'
$$;

CREATE FUNCTION public.outbox_endpoint_delete(tenant text, id text) RETURNS void
    LANGUAGE plpgsql
    AS $_$
begin
    perform "public"."outbox_endpoint_lock"($1, $2);
    delete from "public"."outbox_endpoints" as e where e.id = $2;
end
$_$;

CREATE FUNCTION public.outbox_endpoint_disable(tenant text, id text, reason text DEFAULT NULL::text) RETURNS void
    LANGUAGE plpgsql
    AS $_$
begin
    perform "public"."outbox_endpoint_lock"($1, $2);
    update "public"."outbox_endpoints" as e
    set state = 'disabled', disabled_at = now(), disabled_reason = left(coalesce($3, 'manual'), 255), revision = e.revision + 1, updated_at = now()
    where e.id = $2
        and e.state = 'enabled';
end
$_$;

CREATE FUNCTION public.outbox_endpoint_enable(tenant text, id text) RETURNS void
    LANGUAGE plpgsql
    AS $_$
begin
    perform "public"."outbox_endpoint_lock"($1, $2);
    update "public"."outbox_endpoints" as e
    set state = 'enabled', disabled_at = null, disabled_reason = null, failing_since = null, last_error = null,
        revision = e.revision + 1, updated_at = now()
    where e.id = $2
        and e.state = 'disabled';
end
$_$;

CREATE FUNCTION public.outbox_endpoint_lock(tenant text, id text) RETURNS text
    LANGUAGE plpgsql
    AS $_$
declare
    old_state text;
begin
    perform "public"."outbox_require_endpoints"();
    select e.state into old_state from "public"."outbox_endpoints" as e where e.id = $2 and e.tenant = $1 for no key update;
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
    new_secret text := coalesce($4, "public"."outbox_endpoint_new_secret"());
begin
    perform "public"."outbox_endpoint_lock"($1, $2);
    perform "public"."outbox_endpoint_check"(null, null, null, new_secret);
    if $3 not between interval '0' and interval '30 days' then
        raise exception 'invalid endpoint grace period: use 0 to 30 days' using errcode = 'invalid_parameter_value';
    end if;
    update "public"."outbox_endpoints" as e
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
    message_id uuid := "public"."outbox_new_id"();
begin
    if "public"."outbox_endpoint_lock"($1, $2) = 'disabled' then
        raise exception 'the endpoint is disabled; enable it before you send a test event' using errcode = 'object_not_in_prerequisite_state';
    end if;
    insert into "public"."outbox" (id, topic, payload, headers)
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
begin
    perform "public"."outbox_endpoint_lock"($1, $2);
    perform "public"."outbox_endpoint_check"($3, $4, $5, null);
    update "public"."outbox_endpoints" as e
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
    LANGUAGE sql PARALLEL SAFE
    AS $$
    select (lpad(to_hex(us / 1000), 12, '0') || '7' || lpad(to_hex((us % 1000) * 4096 / 1000), 3, '0') || substr(random, 17))::uuid
    from (
        select
            (extract(epoch from clock_timestamp()) * 1000000)::bigint as us,
            replace(gen_random_uuid()::text, '-', '') as random
    ) as parts
$$;

CREATE FUNCTION public.outbox_publish(topic text, payload json, key text DEFAULT NULL::text, headers jsonb DEFAULT '{}'::jsonb, dedup_key text DEFAULT NULL::text, delay interval DEFAULT NULL::interval, expires interval DEFAULT NULL::interval) RETURNS uuid
    LANGUAGE plpgsql
    AS $_$
#variable_conflict use_column
declare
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
    if octet_length(new_payload::text) > bytes_max then
        raise exception 'the payload has % bytes, more than the % that are allowed', octet_length(new_payload::text), bytes_max
            using errcode = 'program_limit_exceeded', hint = 'store the data elsewhere and publish a reference to it';
    end if;
    if pg_current_xact_id_if_assigned() is null and pg_trigger_depth() = 0 then
        perform set_config('outboxd.published_first_at', statement_timestamp()::text, true);
    end if;
    -- The row that holds the dedup key may vanish between the two statements: then try again.
    for try in 1..10 loop
        insert into "public"."outbox" (topic, payload, key, headers, dedup_key, available_at, expires_at)
        values (
            new_topic, new_payload, new_key, coalesce(new_headers, '{}'), new_dedup_key,
            now() + coalesce(new_delay, interval '0'), now() + new_expires
        )
        on conflict do nothing
        returning id into message_id;
        if message_id is null then
            select id into message_id
            from "public"."outbox" as other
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
    callers_max text := coalesce(current_setting('outboxd.payload_max', true), '');
    bytes_max bigint := coalesce(nullif(callers_max, ''), '1048576')::bigint;
    stored text;
    message_id uuid;
begin
    perform "public"."outbox_require_features"('publishing binary payloads');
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
    message_id := "public"."outbox_publish"(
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
    perform "public"."outbox_require_features"('replace');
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
    insert into "public"."outbox_replacements" as r (topic, replace_key)
    values (new_topic, new_replace_key)
    on conflict (topic, replace_key) do update set is_forced = r.is_forced
    returning r.* into old;

    select case when m.state in ('processing', 'delivered') then 'started' when m.attempts > 0 or m.state = 'dead' then 'failed' else 'new' end
    into last_state from "public"."outbox" as m where m.id = old.message_id;
    select case when m.state in ('processing', 'delivered') then 'started' when m.attempts > 0 or m.state = 'dead' then 'failed' else 'new' end
    into spared_state from "public"."outbox" as m where m.id = old.spared_id;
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
    new_id := "public"."outbox_publish"(
        new_topic, new_payload, coalesce(new_key, new_replace_key), new_headers, null,
        make_interval(secs => extract(epoch from new_due_at) - extract(epoch from now())), new_expires
    );
    update "public"."outbox_replacements" as r
    set message_id = new_id, spared_id = new_spared_id, first_at = new_first_at, due_at = new_due_at, is_forced = new_is_forced
    where r.topic = new_topic and r.replace_key = new_replace_key;
    if new_spared_id = old.message_id then
        insert into "public"."outbox_control" (topic, key) values (new_topic, new_spared_id || ' spared') on conflict do nothing;
    end if;
    superseded := array_remove(array_remove(array[old.message_id, old.spared_id], null), new_spared_id);
    if superseded <> '{}' then
        perform "public"."outbox_withdraw"(array_fill(new_topic, array[cardinality(superseded)]), superseded);
    end if;
    return new_id;
end
$_$;

CREATE FUNCTION public.outbox_require_endpoints() RETURNS void
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
    if not exists (select from "public"."outbox_versions" where works_with >= 7) then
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
    if not exists (select from "public"."outbox_versions" where works_with >= 6) then
        raise exception '% is not enabled: stop all older relays, then run "outboxd migrate --enable-features"', feature
            using errcode = 'object_not_in_prerequisite_state';
    end if;
end
$$;

CREATE FUNCTION public.outbox_wake() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
declare
    said text;
begin
    if pg_sequence_last_value('"public"."outbox_asleep"'::regclass) > extract(epoch from clock_timestamp()) * 1000
        and current_setting('outboxd.woken', true) is distinct from 'outboxd:public.outbox'
        and pg_notification_queue_usage() < 0.9
    then
        said := set_config('outboxd.woken', 'outboxd:public.outbox', true);
        -- There is no query at the commit of a single statement in the extended protocol.
        if coalesce(current_query(), '') !~* 'prepare\s+transaction' then
            perform pg_notify('outboxd:public.outbox', '');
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
        delete from "public"."outbox" as m
        where m.id = any (array(
            select l.id from "public"."outbox" as l where l.id = any (ids) and l.state not in ('processing', 'delivered') order by l.id for update
        ))
        returning m.id, m.attempts > 0 or m.reason is not null as was_attempted
    )
    select coalesce(array_agg(d.id), '{}'), count(*) filter (where not d.was_attempted), count(*) filter (where d.was_attempted)
    into removed, cancelled, attempted
    from deleted as d;
    -- The exception: a cancelled message must not suppress a new one as its duplicate.
    update "public"."outbox" as m set dedup_key = null where m.id = any (ids) and m.dedup_key is not null and m.state <> 'delivered';
    -- A message that is gone was delivered just now, unless another transaction has cancelled it.
    select count(*) into in_flight
    from unnest(topics, ids) as n (topic, id)
    where n.id not in (select unnest(removed))
        and (
            (select 1 from "public"."outbox" as m where m.id = n.id) is not null
            or (select 1 from "public"."outbox_control" as c where c.topic = n.topic and c.key = n.id || ' deleted') is null
        );
    insert into "public"."outbox_control" (topic, key)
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
   FROM public.outbox_endpoint_copies() outbox_endpoint_copies(endpoint_id, tenant, id, message_id, topic, status, attempts, created_at, last_attempt_at, next_attempt_at, http_status, response, reason, error);

COMMENT ON VIEW public.outbox_endpoint_deliveries IS 'outboxd revision 1';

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

INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-2884-7841-9c81-c4ce9776641e', 'ticks', '{"schedule":"ticks","scheduled_at":"2027-01-08T12:28:00+00:00"}', 'ticks', '{"outboxd-schedule": "ticks", "outboxd-scheduled-at": "2027-01-08T12:28:00+00:00"}', NULL, 'delivered', 1, '2027-01-08 12:28:10.025024+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:00.003864+00', '2027-01-08 12:28:00.11399+00', NULL, '[{"at_ms": 1799411280114, "digest": "e0d5af8aa415134d9e43c199c2847ff375ea2d6da6b031bd501a9fbb7f03bffc", "result": "delivered", "attempt": 1, "took_ms": 57, "response": "status 200 for unnamed", "http_status": 200}]', 1, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-2d15-7614-9e81-f000b67a943d', 'orders', '{"name": "delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', 'order-1', 'delivered', 1, '2027-01-08 12:28:11.201831+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:01.156263+00', '2027-01-08 12:28:01.245885+00', NULL, '[{"at_ms": 1799411281246, "digest": "2d38e3e05360c61ab919f44f732797b60703c10669610ab06ce1c17216cce019", "result": "delivered", "attempt": 1, "took_ms": 24, "response": "status 200 for delivered", "http_status": 200}]', 2, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-2f4b-701c-8268-14246144551d', 'orders', '{"name": "dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"region": "Zürich"}', NULL, 'dead', 1, '2027-01-08 12:28:11.77411+00', NULL, 0, 'answered 410: status 410 for dead', 'cancelled', NULL, '2027-01-08 12:28:01.722359+00', NULL, '2027-01-08 12:28:01.871854+00', '[{"at_ms": 1799411281872, "error": "answered 410: status 410 for dead", "digest": "2d38e3e05360c61ab919f44f732797b60703c10669610ab06ce1c17216cce019", "reason": "cancelled", "result": "dead", "attempt": 1, "request": "POST http://receiver.invalid/orders", "took_ms": 62, "response": "status 410 for dead", "http_status": 410}]', 4, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-2f42-7a08-b7dc-f355589a7fc9', 'orders', '{"name": "retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"region": "Zürich"}', NULL, 'pending', 1, '2027-01-08 12:29:01.890226+00', NULL, 0, 'answered 500: status 500 for retrying', 'retry', NULL, '2027-01-08 12:28:01.722359+00', NULL, NULL, '[{"at_ms": 1799411281890, "error": "answered 500: status 500 for retrying", "digest": "2d38e3e05360c61ab919f44f732797b60703c10669610ab06ce1c17216cce019", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/orders", "took_ms": 91, "response": "status 500 for retrying", "http_status": 500}]', 3, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-30d3-7a31-ba92-60f132b5ed1a', 'orders', '{"name": "expired",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'delivered', 1, '2027-01-08 12:28:12.196285+00', NULL, 0, NULL, NULL, '2027-01-08 12:28:02.22085+00', '2027-01-08 12:28:02.12085+00', '2027-01-08 12:28:02.248503+00', NULL, '[{"at_ms": 1799411282249, "digest": "2d38e3e05360c61ab919f44f732797b60703c10669610ab06ce1c17216cce019", "result": "delivered", "attempt": 1, "took_ms": 23, "response": "status 200 for expired", "http_status": 200}]', 6, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-2f4c-71df-8b2b-67c8eb97bd7f', 'orders', '{"name": "discarded",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"region": "Zürich"}', NULL, 'dead', 1, '2027-01-08 12:28:11.77411+00', NULL, 0, 'discarded by a person', 'discarded', NULL, '2027-01-08 12:28:01.722359+00', NULL, '2027-01-08 12:28:07.576126+00', '[{"at_ms": 1799411281872, "error": "answered 410: status 410 for discarded", "digest": "2d38e3e05360c61ab919f44f732797b60703c10669610ab06ce1c17216cce019", "reason": "cancelled", "result": "dead", "attempt": 1, "request": "POST http://receiver.invalid/orders", "took_ms": 53, "response": "status 410 for discarded", "http_status": 410}]', 5, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3266-7a28-b8d4-c147b9ac3b95', 'ledger', '{"name": "blocked-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'held', 0, '2027-01-08 12:28:02.514071+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:02.514071+00', NULL, NULL, '[]', 8, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3268-733b-8173-c8ce3699cd7a', 'ledger', '{"name": "blocked-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'held', 0, '2027-01-08 12:28:02.514071+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:02.514071+00', NULL, NULL, '[]', 9, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3261-7fc2-887e-098ab808b6a6', 'ledger', '{"name": "blocked-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'dead', 1, '2027-01-08 12:28:12.610703+00', NULL, 0, 'answered 410: status 410 for blocked-1', 'cancelled', NULL, '2027-01-08 12:28:02.514071+00', NULL, '2027-01-08 12:28:02.694486+00', '[{"at_ms": 1799411282694, "error": "answered 410: status 410 for blocked-1", "digest": "077006b14fb85654b060eacc602a5c015d1fee299dec66b6bb97a930dd73e8be", "reason": "cancelled", "result": "dead", "attempt": 1, "request": "POST http://receiver.invalid/ledger", "took_ms": 36, "response": "status 410 for blocked-1", "http_status": 410}]', 7, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3423-756c-9e4e-b67cb8db8bd4', 'ledger', '{"name": "retrying-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'retrying', '{}', NULL, 'held', 0, '2027-01-08 12:28:02.957915+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:02.957915+00', NULL, NULL, '[]', 11, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-341f-7ddf-b996-aab168041771', 'ledger', '{"name": "retrying-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'retrying', '{}', NULL, 'pending', 1, '2027-01-08 12:29:03.06262+00', NULL, 0, 'answered 500: status 500 for retrying-1', 'retry', NULL, '2027-01-08 12:28:02.957915+00', NULL, NULL, '[{"at_ms": 1799411283063, "error": "answered 500: status 500 for retrying-1", "digest": "077006b14fb85654b060eacc602a5c015d1fee299dec66b6bb97a930dd73e8be", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/ledger", "took_ms": 21, "response": "status 500 for retrying-1", "http_status": 500}]', 10, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3595-741c-879b-2a9f7898c04e', 'quotas', '{"name": "throttled-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'throttled', '{}', NULL, 'pending', 1, '2027-01-08 12:29:03.498268+00', NULL, 0, 'answered 429: status 429 for throttled-1', 'retry', NULL, '2027-01-08 12:28:03.342805+00', NULL, NULL, '[{"at_ms": 1799411283498, "error": "answered 429: status 429 for throttled-1", "digest": "78ef2573e954c66c975dc52ad93ff5d7fc04c20be95d6323c1fb67e4d1f59d7d", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/quotas", "took_ms": 26, "response": "status 429 for throttled-1", "http_status": 429}]', 12, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-36e9-7010-bd44-a725686befcf', 'events', '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'delivered', 1, '2027-01-08 12:28:13.713004+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:03.685027+00', '2027-01-08 12:28:03.721795+00', NULL, '[{"at_ms": 1799411283722, "result": "delivered", "attempt": 1, "took_ms": 0}]', 13, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-36f3-7010-ac1b-b18a8c69bee6', 'events', '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'delivered', 1, '2027-01-08 12:28:13.713004+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:03.685027+00', '2027-01-08 12:28:03.748613+00', NULL, '[{"at_ms": 1799411283749, "result": "delivered", "attempt": 1, "took_ms": 0}]', 14, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3711-717c-a189-b77d27f73c7c', 'lake/events', '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2f545-36e9-7010-bd44-a725686befcf"}', NULL, 'delivered', 1, '2027-01-08 12:28:13.766511+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:03.685027+00', '2027-01-08 12:28:03.850097+00', NULL, '[{"at_ms": 1799411283850, "digest": "004395604d974870f3cd00de8ff3ca85c4676cd4d8195fe4a7ddcc2571baf4b0", "result": "delivered", "attempt": 1, "took_ms": 32, "response": "status 200 for copy-retrying", "http_status": 200}]', 16, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3710-7b6c-9967-0162d3fd6b8d', 'crm/events', '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2f545-36e9-7010-bd44-a725686befcf"}', NULL, 'pending', 1, '2027-01-08 12:29:03.866517+00', NULL, 0, 'answered 500: status 500 for copy-retrying', 'retry', NULL, '2027-01-08 12:28:03.685027+00', NULL, NULL, '[{"at_ms": 1799411283867, "error": "answered 500: status 500 for copy-retrying", "digest": "ed17be0ee8c2b40f8f5a1291eed018acd968d70274d3a2382a99791ed5b633c0", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/crm", "took_ms": 42, "response": "status 500 for copy-retrying", "http_status": 500}]', 15, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3727-7989-939a-59dbdf3d0e23', 'lake/events', '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2f545-36f3-7010-ac1b-b18a8c69bee6"}', NULL, 'delivered', 1, '2027-01-08 12:28:13.766511+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:03.685027+00', '2027-01-08 12:28:03.842508+00', NULL, '[{"at_ms": 1799411283843, "digest": "004395604d974870f3cd00de8ff3ca85c4676cd4d8195fe4a7ddcc2571baf4b0", "result": "delivered", "attempt": 1, "took_ms": 26, "response": "status 200 for copy-dead", "http_status": 200}]', 18, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3727-7445-9404-50a30a3ccde4', 'crm/events', '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2f545-36f3-7010-ac1b-b18a8c69bee6"}', NULL, 'dead', 1, '2027-01-08 12:28:13.814885+00', NULL, 0, 'answered 410: status 410 for copy-dead', 'cancelled', NULL, '2027-01-08 12:28:03.685027+00', NULL, '2027-01-08 12:28:03.857733+00', '[{"at_ms": 1799411283858, "error": "answered 410: status 410 for copy-dead", "digest": "ed17be0ee8c2b40f8f5a1291eed018acd968d70274d3a2382a99791ed5b633c0", "reason": "cancelled", "result": "dead", "attempt": 1, "request": "POST http://receiver.invalid/crm", "took_ms": 25, "response": "status 410 for copy-dead", "http_status": 410}]', 17, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3868-7af9-af88-0ec60bc24cd5', 'events', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{}', NULL, 'delivered', 1, '2027-01-08 12:28:14.118508+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:04.064897+00', '2027-01-08 12:28:04.127754+00', NULL, '[{"at_ms": 1799411284128, "result": "delivered", "attempt": 1, "took_ms": 0}]', 19, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-386b-7d3f-867b-5c5623dfdd11', 'events', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{}', NULL, 'delivered', 1, '2027-01-08 12:28:14.154243+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:04.064897+00', '2027-01-08 12:28:04.180865+00', NULL, '[{"at_ms": 1799411284181, "result": "delivered", "attempt": 1, "took_ms": 0}]', 20, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-38d5-7e93-85e7-357cfd880980', 'lake/events', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{"outboxd-original": "01a2f545-386b-7d3f-867b-5c5623dfdd11"}', NULL, 'held', 0, '2027-01-08 12:28:04.180865+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:04.064897+00', NULL, NULL, '[]', 24, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-38a0-7683-8e90-9ac384267f77', 'crm/events', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{"outboxd-original": "01a2f545-3868-7af9-af88-0ec60bc24cd5"}', NULL, 'delivered', 1, '2027-01-08 12:28:14.145883+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:04.064897+00', '2027-01-08 12:28:04.251114+00', NULL, '[{"at_ms": 1799411284251, "digest": "ed17be0ee8c2b40f8f5a1291eed018acd968d70274d3a2382a99791ed5b633c0", "result": "delivered", "attempt": 1, "took_ms": 63, "response": "status 200 for copy-ordered-1", "http_status": 200}]', 21, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-38a0-79a5-9f2d-65054241c6b7', 'lake/events', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{"outboxd-original": "01a2f545-3868-7af9-af88-0ec60bc24cd5"}', NULL, 'pending', 1, '2027-01-08 12:29:04.266521+00', NULL, 0, 'answered 500: status 500 for copy-ordered-1', 'retry', NULL, '2027-01-08 12:28:04.064897+00', NULL, NULL, '[{"at_ms": 1799411284267, "error": "answered 500: status 500 for copy-ordered-1", "digest": "004395604d974870f3cd00de8ff3ca85c4676cd4d8195fe4a7ddcc2571baf4b0", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/lake", "took_ms": 59, "response": "status 500 for copy-ordered-1", "http_status": 500}]', 22, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-38d5-7b8d-8645-ba7356bd87ac', 'crm/events', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{"outboxd-original": "01a2f545-386b-7d3f-867b-5c5623dfdd11"}', NULL, 'delivered', 1, '2027-01-08 12:28:14.210164+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:04.064897+00', '2027-01-08 12:28:04.296997+00', NULL, '[{"at_ms": 1799411284297, "digest": "ed17be0ee8c2b40f8f5a1291eed018acd968d70274d3a2382a99791ed5b633c0", "result": "delivered", "attempt": 1, "took_ms": 38, "response": "status 200 for copy-ordered-2", "http_status": 200}]', 23, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3a0d-716c-806d-3add48c57527', 'verbs', '{"name": "checkpoint", "do": "steps", "url": "http://receiver.invalid/steps", "topic": "receipts"}', NULL, '{}', NULL, 'pending', 1, '2027-01-08 12:29:04.675474+00', NULL, 0, 'step 2: Ok(Response { status: 500, headers: [("content-length", "25"), ("connection", "close")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })', 'retry', NULL, '2027-01-08 12:28:04.489185+00', NULL, NULL, '[{"at_ms": 1799411284675, "error": "step 2: Ok(Response { status: 500, headers: [(\"content-length\", \"25\"), (\"connection\", \"close\")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })", "digest": "69546d3e11921a9e5a192e045833a08133bc4bf122f094e4dc1e9e4cd7c7fe96", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/steps/2", "took_ms": 154, "response": "status 500 for checkpoint", "http_status": 500}]', 25, '\x0000000163686172676564');
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3b71-7c5e-b4bb-56e319d306d8', 'invoices', '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "acme"}', NULL, 'delivered', 1, '2027-01-08 12:28:14.881526+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:04.839931+00', '2027-01-08 12:28:04.890148+00', NULL, '[{"at_ms": 1799411284890, "result": "delivered", "attempt": 1, "took_ms": 0}]', 26, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3ba7-7de3-af30-3b1fc08af20a', 'hooks/invoices', '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "acme", "outboxd-original": "01a2f545-3b71-7c5e-b4bb-56e319d306d8"}', NULL, 'delivered', 1, '2027-01-08 12:28:14.925168+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:04.839931+00', '2027-01-08 12:28:04.951046+00', NULL, '[{"at_ms": 1799411284951, "result": "delivered", "attempt": 1, "took_ms": 18}]', 27, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3bde-7ac8-a174-f8bc02430e1d', 'hooks/@endpoints', '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ep_01a2f544d7e77405998e13d97f574565', '{"tenant": "acme", "outboxd-topic": "invoices", "outboxd-tenant": "acme", "outboxd-original": "01a2f545-3b71-7c5e-b4bb-56e319d306d8"}', NULL, 'delivered', 1, '2027-01-08 12:28:15.017339+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:04.839931+00', '2027-01-08 12:28:05.074486+00', NULL, '[{"at_ms": 1799411285074, "digest": "ebfe2e7bb49d98087b98885573287373023a93423209e1a7b7350fd45440fb73", "result": "delivered", "attempt": 1, "took_ms": 29, "response": "status 200 for webhook-delivered", "http_status": 200}]', 28, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3dc9-7841-a435-e83b090fc724', 'invoices', '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "acme"}', NULL, 'delivered', 1, '2027-01-08 12:28:15.467145+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:05.445513+00', '2027-01-08 12:28:05.475868+00', NULL, '[{"at_ms": 1799411285476, "result": "delivered", "attempt": 1, "took_ms": 0}]', 29, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3de7-711a-b9b5-22879a945b86', 'hooks/invoices', '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "acme", "outboxd-original": "01a2f545-3dc9-7841-a435-e83b090fc724"}', NULL, 'delivered', 1, '2027-01-08 12:28:15.495547+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:05.445513+00', '2027-01-08 12:28:05.514828+00', NULL, '[{"at_ms": 1799411285515, "result": "delivered", "attempt": 1, "took_ms": 1}]', 30, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3e0d-7218-83a3-f4a49860afe9', 'hooks/@endpoints', '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ep_01a2f544d7e77405998e13d97f574565', '{"tenant": "acme", "outboxd-topic": "invoices", "outboxd-tenant": "acme", "outboxd-original": "01a2f545-3dc9-7841-a435-e83b090fc724"}', NULL, 'pending', 1, '2027-01-08 12:29:05.723245+00', NULL, 0, 'answered 500: status 500 for webhook-retrying', 'retry', NULL, '2027-01-08 12:28:05.445513+00', NULL, NULL, '[{"at_ms": 1799411285723, "error": "answered 500: status 500 for webhook-retrying", "digest": "ebfe2e7bb49d98087b98885573287373023a93423209e1a7b7350fd45440fb73", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/acme", "took_ms": 88, "response": "status 500 for webhook-retrying", "http_status": 500}]', 31, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3f82-7eb0-b537-a05a73185226', 'invoices', '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "globex"}', NULL, 'delivered', 1, '2027-01-08 12:28:15.911169+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:05.882329+00', '2027-01-08 12:28:05.918286+00', NULL, '[{"at_ms": 1799411285918, "result": "delivered", "attempt": 1, "took_ms": 0}]', 32, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3f9f-7eed-9ad7-6bb6f55b7618', 'hooks/invoices', '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "globex", "outboxd-original": "01a2f545-3f82-7eb0-b537-a05a73185226"}', NULL, 'delivered', 1, '2027-01-08 12:28:15.933725+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:05.882329+00', '2027-01-08 12:28:05.942611+00', NULL, '[{"at_ms": 1799411285943, "result": "delivered", "attempt": 1, "took_ms": 1}]', 33, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3fb7-767e-a0ee-3ddee349efc5', 'hooks/@endpoints', '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ep_01a2f544d88c75d58ace37e48b8c4f0b', '{"tenant": "globex", "outboxd-topic": "invoices", "outboxd-tenant": "globex", "outboxd-original": "01a2f545-3f82-7eb0-b537-a05a73185226"}', NULL, 'dead', 1, '2027-01-08 12:28:15.981514+00', NULL, 0, 'endpoint "ep_01a2f544d88c75d58ace37e48b8c4f0b" is disabled; enable it, and resend what it missed', 'endpoint-disabled', NULL, '2027-01-08 12:28:05.882329+00', NULL, '2027-01-08 12:28:06.000652+00', '[{"at_ms": 1799411286001, "error": "endpoint \"ep_01a2f544d88c75d58ace37e48b8c4f0b\" is disabled; enable it, and resend what it missed", "reason": "endpoint-disabled", "result": "dead", "attempt": 1, "took_ms": 6}]', 34, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-4c9f-769b-9ab0-1f0740dd7e10', 'ledger', '{"name": "in-flight-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'in-flight', '{}', NULL, 'held', 0, '2027-01-08 12:28:09.230942+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:09.230942+00', NULL, NULL, '[]', 37, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-4f3b-7c00-b2ff-9ce75eb054df', 'events', '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'delivered', 1, '2027-01-08 12:28:19.964846+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:09.901937+00', '2027-01-08 12:28:09.983404+00', NULL, '[{"at_ms": 1799411289983, "result": "delivered", "attempt": 1, "took_ms": 0}]', 38, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-4f83-7e66-819b-58c4963cd5a7', 'lake/events', '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2f545-4f3b-7c00-b2ff-9ce75eb054df"}', NULL, 'delivered', 1, '2027-01-08 12:28:20.067285+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:09.901937+00', '2027-01-08 12:28:10.133892+00', NULL, '[{"at_ms": 1799411290134, "digest": "004395604d974870f3cd00de8ff3ca85c4676cd4d8195fe4a7ddcc2571baf4b0", "result": "delivered", "attempt": 1, "took_ms": 42, "response": "status 200 for copy-in-flight", "http_status": 200}]', 40, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-4a81-705a-9700-ed9cc7e8cb51', 'orders', '{"name": "in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'processing', 1, '2027-01-08 12:28:22.06613+00', '50a49b3d-5f98-45a7-b707-7f4a515c72b5', 0, NULL, NULL, NULL, '2027-01-08 12:28:08.690526+00', NULL, NULL, '[]', 35, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-4c9b-7239-8d48-1f0cd4081056', 'ledger', '{"name": "in-flight-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'in-flight', '{}', NULL, 'processing', 1, '2027-01-08 12:28:22.06613+00', 'c4e1cf73-36bc-499e-95ba-c5295f57ea4c', 0, NULL, NULL, NULL, '2027-01-08 12:28:09.230942+00', NULL, NULL, '[]', 36, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-4f83-7a76-b022-bc16416fffca', 'crm/events', '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2f545-4f3b-7c00-b2ff-9ce75eb054df"}', NULL, 'processing', 1, '2027-01-08 12:28:22.06613+00', '9f244d6b-46ff-4e53-831e-ee59f1292361', 0, NULL, NULL, NULL, '2027-01-08 12:28:09.901937+00', NULL, NULL, '[]', 39, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-54c6-7e72-8ea0-9be5c4a7e572', 'invoices', '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "initech"}', NULL, 'delivered', 1, '2027-01-08 12:28:21.359884+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:11.312431+00', '2027-01-08 12:28:11.367878+00', NULL, '[{"at_ms": 1799411291368, "result": "delivered", "attempt": 1, "took_ms": 0}]', 42, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-523f-7c9f-acee-6e33cd0093fd', 'orders', '{"name": "cancelled-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'cancelled', '{}', NULL, 'processing', 1, '2027-01-08 12:28:22.06613+00', 'bb9b6546-42b4-4e85-905d-140b492617a6', 0, NULL, NULL, NULL, '2027-01-08 12:28:10.680863+00', NULL, NULL, '[]', 41, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-54e8-7c9f-8f2a-e54721772a11', 'hooks/invoices', '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "initech", "outboxd-original": "01a2f545-54c6-7e72-8ea0-9be5c4a7e572"}', NULL, 'delivered', 1, '2027-01-08 12:28:21.382226+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:11.312431+00', '2027-01-08 12:28:11.389161+00', NULL, '[{"at_ms": 1799411291389, "result": "delivered", "attempt": 1, "took_ms": 4}]', 43, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-5504-7b6c-b5bd-24b1f44144a7', 'hooks/@endpoints', '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ep_01a2f544d94c730c9cdf62f79fa55205', '{"tenant": "initech", "outboxd-topic": "invoices", "outboxd-tenant": "initech", "outboxd-original": "01a2f545-54c6-7e72-8ea0-9be5c4a7e572"}', NULL, 'processing', 1, '2027-01-08 12:28:22.06613+00', '1c50fae2-5a0f-48bd-8724-533507c20f12', 0, NULL, NULL, NULL, '2027-01-08 12:28:11.312431+00', NULL, NULL, '[]', 44, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-59f6-7933-b724-28ae1ab36cb7', 'orders', '{"name": "waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'customer-7', '{"region": "Zürich"}', NULL, 'pending', 0, '2027-01-08 12:28:12.657358+00', NULL, 0, NULL, NULL, '2126-12-15 12:28:12.657358+00', '2027-01-08 12:28:12.657358+00', NULL, NULL, '[]', 45, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-5b05-75be-8164-2a0b354013ac', 'orders', '{"name": "delayed",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'pending', 0, '2126-12-15 12:28:12.923741+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:12.923741+00', NULL, NULL, '[]', 46, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-5c75-752f-900a-effecfe8b3a8', 'reports', '{"name": "paused",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'pending', 0, '2027-01-08 12:28:13.290062+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:13.290062+00', NULL, NULL, '[]', 47, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-5d6e-7a39-b8f4-0c4d4730bf10', 'ledger', '{"name": "blocked-4",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'pending', 0, '2027-01-08 12:28:13.540854+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:13.540854+00', NULL, NULL, '[]', 48, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-5e93-7dd2-969f-a52a11a9e972', 'ledger', '{"name": "waiting-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'waiting', '{}', NULL, 'pending', 0, '2027-01-08 12:28:13.832008+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:13.832008+00', NULL, NULL, '[]', 49, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-5e95-7c66-ad0c-f0e6931abeaa', 'ledger', '{"name": "waiting-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'waiting', '{}', NULL, 'pending', 0, '2027-01-08 12:28:13.832008+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:13.832008+00', NULL, NULL, '[]', 50, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-5e96-74bc-a445-c03983d83170', 'ledger', '{"name": "waiting-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'waiting', '{}', NULL, 'pending', 0, '2027-01-08 12:28:13.832008+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:13.832008+00', NULL, NULL, '[]', 51, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-5f54-74bc-8c77-7e8b29f2ab2f', 'quotas', '{"name": "throttled-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'throttled', '{}', NULL, 'pending', 0, '2027-01-08 12:28:14.024036+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:14.024036+00', NULL, NULL, '[]', 52, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-6042-7e4d-94fb-ab33b76dc846', 'events', '{"name": "copy-waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'pending', 0, '2027-01-08 12:28:14.25849+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:14.25849+00', NULL, NULL, '[]', 53, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-60f7-76f9-b67c-e40638a3138f', 'invoices', '{"name": "webhook-waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "acme"}', NULL, 'pending', 0, '2027-01-08 12:28:14.445689+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:14.445689+00', NULL, NULL, '[]', 54, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-6349-7968-ae62-4f499eee2e14', 'orders', '"base64:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8gISIjJCUmJygpKissLS4vMDEyMzQ1Njc4OTo7PD0+P0BBQkNERUZHSElKS0xNTk9QUVJTVFVWV1hZWltcXV5fYGFiY2RlZmdoaWprbG1ub3BxcnN0dXZ3eHl6e3x9fn+AgYKDhIWGh4iJiouMjY6PkJGSk5SVlpeYmZqbnJ2en6ChoqOkpaanqKmqq6ytrq+wsbKztLW2t7i5uru8vb6/wMHCw8TFxsfIycrLzM3Oz9DR0tPU1dbX2Nna29zd3t/g4eLj5OXm5+jp6uvs7e7v8PHy8/T19vf4+fr7/P3+/w=="', NULL, '{"outboxd-content-type": "application/x-protobuf"}', NULL, 'pending', 0, '2027-01-08 12:28:15.041257+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:15.041257+00', NULL, NULL, '[]', 56, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-640e-70d0-a457-4ed32ef97e3d', 'orders', '{"name": "replacement",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'cart-1', '{}', NULL, 'pending', 0, '2027-01-08 12:28:15.124016+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:15.229721+00', NULL, NULL, '[]', 58, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-64a5-770e-beaf-59b925f6ef94', 'reports', '{"name": "replaced-after-the-upgrade",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'report-1', '{}', NULL, 'pending', 0, '2027-01-08 12:28:15.390732+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:15.390522+00', NULL, NULL, '[]', 59, NULL);

INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('reports', '', '2027-01-08 12:28:07.999173+00');
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('orders', '01a2f545-523f-7c9f-acee-6e33cd0093fd', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('orders', '01a2f545-6187-71ce-b499-baea60efb34c deleted', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('orders', '01a2f545-639b-76e1-8280-92af82f62820 deleted', NULL);

INSERT INTO public.outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at) VALUES ('ep_01a2f544d94c730c9cdf62f79fa55205', 'initech', 1, 'http://receiver.invalid/initech', '{*}', '{}', 'whsec_aW5pdGVjaC1leGFtcGxlLXNlY3JldC0x', NULL, NULL, 'enabled', NULL, NULL, NULL, NULL, 1, '2027-01-08 12:27:39.730894+00', '2027-01-08 12:27:39.730894+00');
INSERT INTO public.outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at) VALUES ('ep_01a2f544d88c75d58ace37e48b8c4f0b', 'globex', 1, 'http://receiver.invalid/globex', '{*}', '{}', 'whsec_Z2xvYmV4LWV4YW1wbGUtc2VjcmV0LTAx', NULL, NULL, 'disabled', '2027-01-08 12:27:40.122649+00', 'unpaid', NULL, NULL, 2, '2027-01-08 12:27:39.546687+00', '2027-01-08 12:27:40.122649+00');
INSERT INTO public.outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at) VALUES ('ep_01a2f544d7e77405998e13d97f574565', 'acme', 1, 'http://receiver.invalid/acme', '{invoices}', '{"x-plan": "gold"}', 'whsec_YWNtZS1leGFtcGxlLXNlY3JldC0wMDAy', 'whsec_YWNtZS1leGFtcGxlLXNlY3JldC0wMDAx', '2027-01-09 12:27:39.941423+00', 'enabled', NULL, NULL, '2027-01-08 12:28:05.698718+00', 'answered 500: status 500 for webhook-retrying', 1, '2027-01-08 12:27:39.379462+00', '2027-01-08 12:27:39.941423+00');

INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2f544-d7f4-75eb-b657-15c78e943fd1', '2027-01-08 12:27:39.382474+00', 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2f544d7e77405998e13d97f574565" of tenant "acme"', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2f544-d89b-723a-8a25-9a200b434e24', '2027-01-08 12:27:39.55104+00', 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2f544d88c75d58ace37e48b8c4f0b" of tenant "globex"', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2f544-d953-73ac-949d-f3b065525237', '2027-01-08 12:27:39.732606+00', 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2f544d94c730c9cdf62f79fa55205" of tenant "initech"', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2f544-da22-7675-baf3-4f69113d46b9', '2027-01-08 12:27:39.93968+00', 'operator@laptop', 'command', 'rotate-endpoint', 'endpoint "ep_01a2f544d7e77405998e13d97f574565" of tenant "acme": grace period of 86400 s', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2f544-dad6-710c-ba72-f92353629394', '2027-01-08 12:27:40.120554+00', 'operator@laptop', 'command', 'disable-endpoint', 'endpoint "ep_01a2f544d88c75d58ace37e48b8c4f0b" of tenant "globex": "unpaid"', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2f545-460a-7607-81b2-96d5c33cf52b', '2027-01-08 12:28:07.566798+00', 'operator@laptop', 'command', 'discard', '01a2f545-2f4c-71df-8b2b-67c8eb97bd7f', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2f545-474d-743f-afcc-6dc4e12079ea', '2027-01-08 12:28:07.995489+00', 'operator@laptop', 'command', 'pause', 'topic "reports"', 1);

INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('ledger', 'Zoë', '01a2f545-3261-7fc2-887e-098ab808b6a6', '2027-01-08 12:28:02.583055+00', 1, '{}', 0, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('ledger', 'retrying', '01a2f545-341f-7ddf-b996-aab168041771', '2027-01-08 12:28:02.999579+00', 1, '{}', 1, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('quotas', 'throttled', NULL, '2027-01-08 12:29:03.498268+00', 0, '{}', 5, 'retry-after');
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('lake/events', 'ordered', '01a2f545-38a0-79a5-9f2d-65054241c6b7', '2027-01-08 12:28:04.16169+00', 1, '{}', 1, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('hooks/@endpoints', 'ep_01a2f544d7e77405998e13d97f574565', '01a2f545-3e0d-7218-83a3-f4a49860afe9', '2027-01-08 12:28:05.723245+00', 0, '{}', 1, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('ledger', 'in-flight', '01a2f545-4c9b-7239-8d48-1f0cd4081056', '2027-01-08 12:28:09.289485+00', 1, '{}', 0, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('hooks/@endpoints', 'ep_01a2f544d94c730c9cdf62f79fa55205', '01a2f545-5504-7b6c-b5bd-24b1f44144a7', '2027-01-08 12:28:11.426534+00', 0, '{01a2f545-5504-7b6c-b5bd-24b1f44144a7}', 0, NULL);

INSERT INTO public.outbox_replacements (topic, replace_key, message_id, spared_id, first_at, due_at, is_forced) VALUES ('orders', 'cart-1', '01a2f545-640e-70d0-a457-4ed32ef97e3d', NULL, '2027-01-08 12:28:15.124016+00', '2027-01-08 12:28:15.124016+00', false);
INSERT INTO public.outbox_replacements (topic, replace_key, message_id, spared_id, first_at, due_at, is_forced) VALUES ('reports', 'report-1', '01a2f545-64a5-770e-beaf-59b925f6ef94', NULL, '2027-01-08 12:28:15.390732+00', '2027-01-08 12:28:15.390732+00', false);

INSERT INTO public.outbox_schedules (name, timetable, since_ms, last_tick_ms) VALUES ('ticks', '* * * * * (UTC)', 1799411276427, 1799411280000);

INSERT INTO public.outbox_sleepers (relay, until) VALUES ('5d44c56e-7845-49b3-a8a6-4a3b269d4090', '2027-01-08 12:28:23.84275+00');

INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990188, 'crm/events', '', 2, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990188, 'crm/events', '410 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990188, 'crm/events', '500 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990188, 'events', '', 4, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990188, 'hooks/@endpoints', '', 1, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990188, 'hooks/invoices', '', 1, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990188, 'invoices', '', 1, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990188, 'lake/events', '', 2, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990188, 'lake/events', '500 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990188, 'ledger', '410 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990188, 'ledger', '500 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990188, 'orders', '', 2, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990188, 'orders', '410 from receiver.invalid', 0, 2, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990188, 'orders', '500 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990188, 'quotas', '429 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990188, 'ticks', '', 1, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990188, 'verbs', '500 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'crm/events', '', 2, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'crm/events', '410 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'crm/events', '500 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'events', '', 4, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'hooks/@endpoints', '', 1, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'hooks/invoices', '', 1, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'invoices', '', 1, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'lake/events', '', 2, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'lake/events', '500 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'ledger', '410 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'ledger', '500 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'orders', '', 2, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'orders', '410 from receiver.invalid', 0, 2, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'orders', '500 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'quotas', '429 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'ticks', '', 1, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'verbs', '500 from receiver.invalid', 0, 1, 0);

INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (1, 1, '2027-01-08 12:27:38.939461+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (2, 1, '2027-01-08 12:27:38.939461+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (3, 1, '2027-01-08 12:27:38.939461+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (4, 1, '2027-01-08 12:27:38.939461+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (5, 1, '2027-01-08 12:27:38.939461+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (6, 6, '2027-01-08 12:27:38.939461+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (7, 7, '2027-01-08 12:27:38.939461+00');

SELECT pg_catalog.setval('public.outbox_asleep', 1799411303843, true);

SELECT pg_catalog.setval('public.outbox_seq', 59, true);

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

CREATE INDEX outbox_by_endpoint ON public.outbox USING btree (key, ((id)::text)) WHERE (topic ~~ '%/@endpoints'::text);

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
