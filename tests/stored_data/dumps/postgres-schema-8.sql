-- Written by d80ab875. Don't edit this file: see ../README.md.
-- sent /acme webhook-delivered 01a2f546-24a2-7f2b-992c-47314996136f
-- sent /acme webhook-retrying 01a2f546-2725-719a-99ad-9b6d40c18be1
-- sent /crm copy-dead 01a2f546-2058-81d6-b7ce-7e9289daabe8
-- sent /crm copy-in-flight 01a2f546-308e-85cf-9345-d0929471b5d7
-- sent /crm copy-ordered-1 01a2f546-21d8-8f08-a158-f60d9edad9a7
-- sent /crm copy-ordered-2 01a2f546-21d8-8d83-a35b-d8180b580cb8
-- sent /crm copy-retrying 01a2f546-2058-832b-87b8-e307c0ce5b59
-- sent /initech webhook-in-flight 01a2f546-3291-7ed1-9d3a-b9760c14e100
-- sent /lake copy-dead 01a2f546-2058-8c38-a2bf-86dfb0f00236
-- sent /lake copy-in-flight 01a2f546-308e-8036-996f-e841db69a501
-- sent /lake copy-ordered-1 01a2f546-21d8-847d-a70e-86ef70d484ad
-- sent /lake copy-retrying 01a2f546-2058-8bb3-9f91-a819bda2eac0
-- sent /ledger blocked-1 01a2f546-1ac3-79ae-afb0-de1ccdc08a9e
-- sent /ledger in-flight-1 01a2f546-2fe1-77b6-a4f1-0733b61d374e
-- sent /ledger retrying-1 01a2f546-1cce-7548-98d6-3b63fab3f0b7
-- sent /orders cancelled-in-flight 01a2f546-317e-73df-815c-c1017aa0b486
-- sent /orders dead 01a2f546-1698-7e7b-80d1-474df1cdde3e
-- sent /orders delivered 01a2f546-1482-7f02-b34b-3f992851c8d0
-- sent /orders discarded 01a2f546-169c-7c41-8768-3777ea17429d
-- sent /orders in-flight 01a2f546-2ec0-7d50-a16d-18e9ee520802
-- sent /orders retrying 01a2f546-1695-7323-85a9-e108e2aec3dd
-- sent /payments in-doubt 01a2f546-33a3-7252-a845-2b43e8faf98a
-- sent /payments recorded 01a2f546-28ee-7472-8a4b-9a0ea3e5bb5d
-- sent /quotas throttled-1 01a2f546-1eb7-79ca-8e33-9179882eed83
-- sent /steps/1 checkpoint 01a2f546-23a6-79b6-9c58-c485b60a6ca2
-- sent /steps/2 checkpoint 01a2f546-23a6-79b6-9c58-c485b60a6ca2-s1
-- sent /ticks unnamed 01a2f546-12e0-7d08-9ebf-b11fb97ade80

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

INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-12e0-7d08-9ebf-b11fb97ade80', 'ticks', '{"schedule":"ticks","scheduled_at":"2027-01-08T12:29:00+00:00"}', 'ticks', '{"outboxd-schedule": "ticks", "outboxd-scheduled-at": "2027-01-08T12:29:00+00:00"}', NULL, 'delivered', 1, '2027-01-08 12:29:10.08251+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:00.018553+00', '2027-01-08 12:29:00.192325+00', NULL, '[{"at_ms": 1799411340192, "digest": "f30862d05d847079e1f7c036307b518c5ea103c79f0b7e146cb8db925d2df6df", "result": "delivered", "attempt": 1, "took_ms": 59, "response": "status 200 for unnamed", "exchanges": [{"ms": 30, "to": "POST http://receiver.invalid/ticks", "same": true}], "http_status": 200}]', 1, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-1482-7f02-b34b-3f992851c8d0', 'orders', '{"name": "delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', 'order-1', 'delivered', 1, '2027-01-08 12:29:10.444893+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:00.410496+00', '2027-01-08 12:29:00.470508+00', NULL, '[{"at_ms": 1799411340471, "digest": "1542bf8378f1ffefa0db3ca118d57061fcca8832ebf5b6d14c6c508ffab9ca71", "result": "delivered", "attempt": 1, "took_ms": 22, "response": "status 200 for delivered", "exchanges": [{"ms": 8, "to": "POST http://receiver.invalid/orders", "same": true}], "http_status": 200}]', 2, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-1695-7323-85a9-e108e2aec3dd', 'orders', '{"name": "retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"region": "Zürich"}', NULL, 'pending', 1, '2027-01-08 12:30:01.077196+00', NULL, 0, 'responded with 500: status 500 for retrying', 'retry', NULL, '2027-01-08 12:29:00.933227+00', NULL, NULL, '[{"wait": {"cause": 3750708108, "delay_ms": 60000, "plain_ms": 60000, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 0}, "at_ms": 1799411341077, "error": "responded with 500: status 500 for retrying", "digest": "1542bf8378f1ffefa0db3ca118d57061fcca8832ebf5b6d14c6c508ffab9ca71", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/orders", "took_ms": 68, "response": "status 500 for retrying", "exchanges": [{"ms": 54, "to": "POST http://receiver.invalid/orders", "same": true}], "http_status": 500}]', 3, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-1698-7e7b-80d1-474df1cdde3e', 'orders', '{"name": "dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"region": "Zürich"}', NULL, 'dead', 1, '2027-01-08 12:29:10.98669+00', NULL, 0, 'responded with 410: status 410 for dead', 'cancelled', NULL, '2027-01-08 12:29:00.933227+00', NULL, '2027-01-08 12:29:01.102148+00', '[{"at_ms": 1799411341102, "error": "responded with 410: status 410 for dead", "digest": "1542bf8378f1ffefa0db3ca118d57061fcca8832ebf5b6d14c6c508ffab9ca71", "reason": "cancelled", "result": "dead", "attempt": 1, "request": "POST http://receiver.invalid/orders", "took_ms": 72, "response": "status 410 for dead", "exchanges": [{"ms": 47, "to": "POST http://receiver.invalid/orders", "same": true}], "http_status": 410}]', 4, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-18f5-77f8-bab1-57090893509e', 'orders', '{"name": "expired",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'dead', 1, '2027-01-08 12:29:11.679943+00', NULL, 0, 'expired before it could be delivered', 'expired', '2027-01-08 12:29:01.64648+00', '2027-01-08 12:29:01.54648+00', NULL, '2027-01-08 12:29:01.719309+00', '[{"at_ms": 1799411341719, "error": "expired before it could be delivered", "reason": "expired", "result": "dead", "attempt": 1, "took_ms": 0}]', 6, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-1ac6-744e-97e9-bde37b62bb77', 'ledger', '{"name": "blocked-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'held', 0, '2027-01-08 12:29:02.002493+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:02.002493+00', NULL, NULL, '[]', 8, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-1acb-72bc-90e0-fbf66a4c3795', 'ledger', '{"name": "blocked-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'held', 0, '2027-01-08 12:29:02.002493+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:02.002493+00', NULL, NULL, '[]', 9, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-1ac3-79ae-afb0-de1ccdc08a9e', 'ledger', '{"name": "blocked-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'dead', 1, '2027-01-08 12:29:12.159044+00', NULL, 0, 'responded with 410: status 410 for blocked-1', 'cancelled', NULL, '2027-01-08 12:29:02.002493+00', NULL, '2027-01-08 12:29:02.239601+00', '[{"at_ms": 1799411342240, "error": "responded with 410: status 410 for blocked-1", "digest": "841dec4c46dafcef969bcbedfe1d71aaaeb63dce9309d98be1a2f25aa651a2cb", "reason": "cancelled", "result": "dead", "attempt": 1, "request": "POST http://receiver.invalid/ledger", "took_ms": 46, "response": "status 410 for blocked-1", "exchanges": [{"ms": 25, "to": "POST http://receiver.invalid/ledger", "same": true}], "http_status": 410}]', 7, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-1cd3-7185-8002-bc61000da807', 'ledger', '{"name": "retrying-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'retrying', '{}', NULL, 'held', 0, '2027-01-08 12:29:02.530505+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:02.530505+00', NULL, NULL, '[]', 11, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-1cce-7548-98d6-3b63fab3f0b7', 'ledger', '{"name": "retrying-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'retrying', '{}', NULL, 'pending', 1, '2027-01-08 12:30:02.645221+00', NULL, 0, 'responded with 500: status 500 for retrying-1', 'retry', NULL, '2027-01-08 12:29:02.530505+00', NULL, NULL, '[{"wait": {"cause": 3750708108, "delay_ms": 60000, "plain_ms": 60000, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 0}, "at_ms": 1799411342645, "error": "responded with 500: status 500 for retrying-1", "digest": "841dec4c46dafcef969bcbedfe1d71aaaeb63dce9309d98be1a2f25aa651a2cb", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/ledger", "took_ms": 16, "response": "status 500 for retrying-1", "carryover": {"probe_due_ms": 15000}, "exchanges": [{"ms": 13, "to": "POST http://receiver.invalid/ledger", "same": true}], "http_status": 500}]', 10, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-169c-7c41-8768-3777ea17429d', 'orders', '{"name": "discarded",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"region": "Zürich"}', NULL, 'dead', 1, '2027-01-08 12:29:10.98669+00', NULL, 0, 'discarded by an operator', 'discarded', NULL, '2027-01-08 12:29:00.933227+00', NULL, '2027-01-08 12:29:06.593121+00', '[{"at_ms": 1799411341102, "error": "responded with 410: status 410 for discarded", "digest": "1542bf8378f1ffefa0db3ca118d57061fcca8832ebf5b6d14c6c508ffab9ca71", "reason": "cancelled", "result": "dead", "attempt": 1, "request": "POST http://receiver.invalid/orders", "took_ms": 56, "response": "status 410 for discarded", "exchanges": [{"ms": 42, "to": "POST http://receiver.invalid/orders", "same": true}], "http_status": 410}]', 5, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-1eb7-79ca-8e33-9179882eed83', 'quotas', '{"name": "throttled-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'throttled', '{}', NULL, 'pending', 1, '2027-01-08 12:30:03.161944+00', NULL, 0, 'responded with 429: status 429 for throttled-1', 'retry', NULL, '2027-01-08 12:29:03.021169+00', NULL, NULL, '[{"wait": {"cause": 3750708108, "delay_ms": 60000, "plain_ms": 60000, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 60000}, "at_ms": 1799411343162, "error": "responded with 429: status 429 for throttled-1", "digest": "78cfbaa60c0bf095084e0c7a77792958bf198c0d036729b809ebaebb5f338e88", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/quotas", "took_ms": 24, "response": "status 429 for throttled-1", "exchanges": [{"ms": 19, "to": "POST http://receiver.invalid/quotas", "same": true}], "http_status": 429}]', 12, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-2069-7be8-b455-f64cca76f0c8', 'events', '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'delivered', 1, '2027-01-08 12:29:13.520967+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:03.448626+00', '2027-01-08 12:29:03.570858+00', NULL, '[{"at_ms": 1799411343571, "copies": 2, "result": "delivered", "attempt": 1, "took_ms": 1}]', 13, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-2070-70d5-8fb2-e07265a81439', 'events', '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'delivered', 1, '2027-01-08 12:29:13.520967+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:03.448626+00', '2027-01-08 12:29:03.570858+00', NULL, '[{"at_ms": 1799411343571, "copies": 2, "result": "delivered", "attempt": 1, "took_ms": 1}]', 14, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-20e1-72cd-89c0-eaba5ba7f6fd', 'lake/events', '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2f546-2069-7be8-b455-f64cca76f0c8", "outboxd-stable-id": "01a2f546-2058-8bb3-9f91-a819bda2eac0"}', NULL, 'delivered', 1, '2027-01-08 12:29:13.646541+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:03.448626+00', '2027-01-08 12:29:03.72833+00', NULL, '[{"at_ms": 1799411343728, "digest": "f8099014aadc4f797f245b3df6d4f708f6b3934c7e5c7aae76879d6e57e4eb35", "result": "delivered", "attempt": 1, "took_ms": 66, "response": "status 200 for copy-retrying", "exchanges": [{"ms": 40, "to": "POST http://receiver.invalid/lake", "same": true}], "http_status": 200}]', 16, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-20e1-7354-ae54-30019b196754', 'crm/events', '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2f546-2070-70d5-8fb2-e07265a81439", "outboxd-stable-id": "01a2f546-2058-81d6-b7ce-7e9289daabe8"}', NULL, 'dead', 1, '2027-01-08 12:29:13.620342+00', NULL, 0, 'responded with 410: status 410 for copy-dead', 'cancelled', NULL, '2027-01-08 12:29:03.448626+00', NULL, '2027-01-08 12:29:03.72833+00', '[{"at_ms": 1799411343728, "error": "responded with 410: status 410 for copy-dead", "digest": "dfb2874c799f38046a1ecd65dc5dd0697ea02de32d7b80d5a28f2d892ccc2744", "reason": "cancelled", "result": "dead", "attempt": 1, "request": "POST http://receiver.invalid/crm", "took_ms": 46, "response": "status 410 for copy-dead", "exchanges": [{"ms": 26, "to": "POST http://receiver.invalid/crm", "same": true}], "http_status": 410}]', 17, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-20e0-7bcf-af56-5c435a8cc296', 'crm/events', '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2f546-2069-7be8-b455-f64cca76f0c8", "outboxd-stable-id": "01a2f546-2058-832b-87b8-e307c0ce5b59"}', NULL, 'pending', 1, '2027-01-08 12:30:03.742888+00', NULL, 0, 'responded with 500: status 500 for copy-retrying', 'retry', NULL, '2027-01-08 12:29:03.448626+00', NULL, NULL, '[{"wait": {"cause": 3750708108, "delay_ms": 60000, "plain_ms": 60000, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 0}, "at_ms": 1799411343743, "error": "responded with 500: status 500 for copy-retrying", "digest": "dfb2874c799f38046a1ecd65dc5dd0697ea02de32d7b80d5a28f2d892ccc2744", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/crm", "took_ms": 67, "response": "status 500 for copy-retrying", "exchanges": [{"ms": 64, "to": "POST http://receiver.invalid/crm", "same": true}], "http_status": 500}]', 15, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-20e1-73a6-a8b7-c366534d78fa', 'lake/events', '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2f546-2070-70d5-8fb2-e07265a81439", "outboxd-stable-id": "01a2f546-2058-8c38-a2bf-86dfb0f00236"}', NULL, 'delivered', 1, '2027-01-08 12:29:13.646541+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:03.448626+00', '2027-01-08 12:29:03.742888+00', NULL, '[{"at_ms": 1799411343743, "digest": "f8099014aadc4f797f245b3df6d4f708f6b3934c7e5c7aae76879d6e57e4eb35", "result": "delivered", "attempt": 1, "took_ms": 79, "response": "status 200 for copy-dead", "exchanges": [{"ms": 16, "to": "POST http://receiver.invalid/lake", "same": true}], "http_status": 200}]', 18, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-21e4-70f9-a42c-ee1c4da9d580', 'events', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{}', NULL, 'delivered', 1, '2027-01-08 12:29:13.89913+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:03.832256+00', '2027-01-08 12:29:03.930045+00', NULL, '[{"at_ms": 1799411343930, "copies": 2, "result": "delivered", "attempt": 1, "took_ms": 0}]', 19, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-21e7-704a-ad79-50588c184035', 'events', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{}', NULL, 'delivered', 1, '2027-01-08 12:29:13.930045+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:03.832256+00', '2027-01-08 12:29:03.986527+00', NULL, '[{"at_ms": 1799411343987, "copies": 2, "result": "delivered", "attempt": 1, "took_ms": 0}]', 20, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-2241-70d5-80d9-03188fe2c506', 'crm/events', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{"outboxd-original": "01a2f546-21e4-70f9-a42c-ee1c4da9d580", "outboxd-stable-id": "01a2f546-21d8-8f08-a158-f60d9edad9a7"}', NULL, 'delivered', 1, '2027-01-08 12:29:13.991857+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:03.832256+00', '2027-01-08 12:29:04.092745+00', NULL, '[{"at_ms": 1799411344093, "digest": "dfb2874c799f38046a1ecd65dc5dd0697ea02de32d7b80d5a28f2d892ccc2744", "result": "delivered", "attempt": 1, "took_ms": 66, "response": "status 200 for copy-ordered-1", "exchanges": [{"ms": 42, "to": "POST http://receiver.invalid/crm", "same": true}], "http_status": 200}]', 21, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-2241-74e9-895a-4dff0b356518', 'lake/events', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{"outboxd-original": "01a2f546-21e4-70f9-a42c-ee1c4da9d580", "outboxd-stable-id": "01a2f546-21d8-847d-a70e-86ef70d484ad"}', NULL, 'pending', 1, '2027-01-08 12:30:04.117174+00', NULL, 0, 'responded with 500: status 500 for copy-ordered-1', 'retry', NULL, '2027-01-08 12:29:03.832256+00', NULL, NULL, '[{"wait": {"cause": 3750708108, "delay_ms": 60000, "plain_ms": 60000, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 0}, "at_ms": 1799411344117, "error": "responded with 500: status 500 for copy-ordered-1", "digest": "f8099014aadc4f797f245b3df6d4f708f6b3934c7e5c7aae76879d6e57e4eb35", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/lake", "took_ms": 66, "response": "status 500 for copy-ordered-1", "carryover": {"probe_due_ms": 15000}, "exchanges": [{"ms": 42, "to": "POST http://receiver.invalid/lake", "same": true}], "http_status": 500}]', 22, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-2277-78bc-b613-d31701cc3027', 'lake/events', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{"outboxd-original": "01a2f546-21e7-704a-ad79-50588c184035", "outboxd-stable-id": "01a2f546-21d8-8bdc-9731-2e6558e469ef"}', NULL, 'held', 0, '2027-01-08 12:29:03.986527+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:03.832256+00', NULL, NULL, '[]', 24, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-2275-7b95-803b-ee52d10d0b25', 'crm/events', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{"outboxd-original": "01a2f546-21e7-704a-ad79-50588c184035", "outboxd-stable-id": "01a2f546-21d8-8d83-a35b-d8180b580cb8"}', NULL, 'delivered', 1, '2027-01-08 12:29:14.030213+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:03.832256+00', '2027-01-08 12:29:04.117174+00', NULL, '[{"at_ms": 1799411344117, "digest": "dfb2874c799f38046a1ecd65dc5dd0697ea02de32d7b80d5a28f2d892ccc2744", "result": "delivered", "attempt": 1, "took_ms": 53, "response": "status 200 for copy-ordered-2", "exchanges": [{"ms": 16, "to": "POST http://receiver.invalid/crm", "same": true}], "http_status": 200}]', 23, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-23a6-79b6-9c58-c485b60a6ca2', 'verbs', '{"name": "checkpoint", "do": "steps", "url": "http://receiver.invalid/steps", "topic": "receipts"}', NULL, '{}', NULL, 'pending', 1, '2027-01-08 12:30:04.435228+00', NULL, 0, 'step 2: Ok(Response { status: 500, headers: [("content-length", "25"), ("connection", "close")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })', 'retry', NULL, '2027-01-08 12:29:04.282381+00', NULL, NULL, '[{"wait": {"cause": 3750708108, "delay_ms": 60000, "plain_ms": 60000, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 0}, "at_ms": 1799411344435, "error": "step 2: Ok(Response { status: 500, headers: [(\"content-length\", \"25\"), (\"connection\", \"close\")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })", "digest": "95e5868d4d65b9271bb1dac8c3770ca2d995896e85644fdc5a99cc7730cd4e15", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/steps/2", "took_ms": 98, "response": "status 500 for checkpoint", "exchanges": [{"ms": 5, "to": "POST http://receiver.invalid/steps/1", "status": 200, "response": "status 200 for checkpoint", "response_headers": [["connection", "close"], ["content-length", "25"]]}, {"ms": 51, "to": "POST http://receiver.invalid/steps/2", "same": true, "step": 1}], "http_status": 500}]', 25, '\x0000000163686172676564');
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-24a2-7f2b-992c-47314996136f', 'invoices', '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "acme"}', NULL, 'delivered', 1, '2027-01-08 12:29:14.572557+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:04.536899+00', '2027-01-08 12:29:04.579861+00', NULL, '[{"at_ms": 1799411344580, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 0}]', 26, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-24c9-727f-8d9a-48d4f421b1e5', 'hooks/invoices', '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "acme", "outboxd-original": "01a2f546-24a2-7f2b-992c-47314996136f", "outboxd-stable-id": "01a2f546-2498-8801-8766-b319d71d10a7"}', NULL, 'delivered', 1, '2027-01-08 12:29:14.607284+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:04.536899+00', '2027-01-08 12:29:04.626498+00', NULL, '[{"at_ms": 1799411344626, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 12}]', 27, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-27fc-7e98-94e2-9c9a0caf9869', 'invoices', '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "globex"}', NULL, 'delivered', 1, '2027-01-08 12:29:15.427393+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:05.39428+00', '2027-01-08 12:29:05.434154+00', NULL, '[{"at_ms": 1799411345434, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 0}]', 32, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-281b-7b0f-8d97-94bba00dd489', 'hooks/invoices', '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "globex", "outboxd-original": "01a2f546-27fc-7e98-94e2-9c9a0caf9869", "outboxd-stable-id": "01a2f546-27f2-8679-a479-ee97698b0788"}', NULL, 'delivered', 1, '2027-01-08 12:29:15.444225+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:05.39428+00', '2027-01-08 12:29:05.450346+00', NULL, '[{"at_ms": 1799411345450, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 3}]', 33, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-282c-71f0-9b6d-a9bd60107fb4', 'hooks/@endpoints', '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ep_01a2f54536777411939b58715a6b8199', '{"tenant": "globex", "outboxd-via": "01a2f546-281b-7b0f-8d97-94bba00dd489", "outboxd-topic": "invoices", "outboxd-tenant": "globex", "outboxd-original": "01a2f546-27fc-7e98-94e2-9c9a0caf9869", "outboxd-stable-id": "01a2f546-27f2-8679-a479-ee97698b0788"}', NULL, 'dead', 1, '2027-01-08 12:29:15.479099+00', NULL, 0, 'tenant "globex" has a disabled endpoint, "ep_01a2f54536777411939b58715a6b8199"; enable it, and resend what it missed', 'endpoint-disabled', NULL, '2027-01-08 12:29:05.39428+00', NULL, '2027-01-08 12:29:05.510997+00', '[{"at_ms": 1799411345511, "error": "tenant \"globex\" has a disabled endpoint, \"ep_01a2f54536777411939b58715a6b8199\"; enable it, and resend what it missed", "reason": "endpoint-disabled", "result": "dead", "attempt": 1, "took_ms": 23}]', 34, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-24f4-7540-9eb0-c60547882b5f', 'hooks/@endpoints', '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ep_01a2f545356e71da895753289494c8eb', '{"tenant": "acme", "outboxd-via": "01a2f546-24c9-727f-8d9a-48d4f421b1e5", "outboxd-topic": "invoices", "outboxd-tenant": "acme", "outboxd-original": "01a2f546-24a2-7f2b-992c-47314996136f", "outboxd-stable-id": "01a2f546-2498-8801-8766-b319d71d10a7"}', NULL, 'delivered', 1, '2027-01-08 12:29:14.665206+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:04.536899+00', '2027-01-08 12:29:04.717776+00', NULL, '[{"at_ms": 1799411344718, "digest": "1b72748ef30ebedfd7d76d4705b0df8e428ddd5e0b3b648f9d28f2254e889478", "result": "delivered", "attempt": 1, "took_ms": 45, "response": "status 200 for webhook-delivered", "exchanges": [{"ms": 13, "to": "POST http://receiver.invalid/acme", "same": true}], "http_status": 200}]', 28, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-2725-719a-99ad-9b6d40c18be1', 'invoices', '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "acme"}', NULL, 'delivered', 1, '2027-01-08 12:29:15.208796+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:05.176865+00', '2027-01-08 12:29:05.230501+00', NULL, '[{"at_ms": 1799411345231, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 0}]', 29, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-2755-7083-8871-c3008f634003', 'hooks/invoices', '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "acme", "outboxd-original": "01a2f546-2725-719a-99ad-9b6d40c18be1", "outboxd-stable-id": "01a2f546-2718-827e-82a3-4509378c8bb2"}', NULL, 'delivered', 1, '2027-01-08 12:29:15.280752+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:05.176865+00', '2027-01-08 12:29:05.294178+00', NULL, '[{"at_ms": 1799411345294, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 1}]', 30, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-2790-7e3a-ac04-7db4c82e87f1', 'hooks/@endpoints', '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ep_01a2f545356e71da895753289494c8eb', '{"tenant": "acme", "outboxd-via": "01a2f546-2755-7083-8871-c3008f634003", "outboxd-topic": "invoices", "outboxd-tenant": "acme", "outboxd-original": "01a2f546-2725-719a-99ad-9b6d40c18be1", "outboxd-stable-id": "01a2f546-2718-827e-82a3-4509378c8bb2"}', NULL, 'pending', 1, '2027-01-08 12:30:05.339321+00', NULL, 0, 'responded with 500: status 500 for webhook-retrying', 'retry', NULL, '2027-01-08 12:29:05.176865+00', NULL, NULL, '[{"wait": {"cause": 95312975, "delay_ms": 60000, "plain_ms": 60000, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 0}, "at_ms": 1799411345339, "error": "responded with 500: status 500 for webhook-retrying", "digest": "1b72748ef30ebedfd7d76d4705b0df8e428ddd5e0b3b648f9d28f2254e889478", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/acme", "took_ms": 18, "response": "status 500 for webhook-retrying", "exchanges": [{"ms": 9, "to": "POST http://receiver.invalid/acme", "same": true}], "http_status": 500}]', 31, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-28ee-7472-8a4b-9a0ea3e5bb5d', 'payments', '{"name": "recorded",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'dead', 1, '2027-01-08 12:29:15.684739+00', NULL, 0, 'responded with 410: status 410 for recorded', 'cancelled', NULL, '2027-01-08 12:29:05.641635+00', NULL, '2027-01-08 12:29:05.707237+00', '[{"at_ms": 1799411345707, "error": "responded with 410: status 410 for recorded", "digest": "4dcc536ceccc374acf6231e8452ffe70312fd74941c5fd315e18866b37883bb4", "reason": "cancelled", "result": "dead", "attempt": 1, "request": "POST http://receiver.invalid/payments", "took_ms": 21, "response": "status 410 for recorded", "exchanges": [{"ms": 11, "to": "POST http://receiver.invalid/payments", "same": true, "content": {"headers": [["content-type", "application/json"], ["idempotency-key", "01a2f546-28ee-7472-8a4b-9a0ea3e5bb5d"], ["user-agent", "outboxd-webhook/0.2.0"], ["webhook-id", "01a2f546-28ee-7472-8a4b-9a0ea3e5bb5d"], ["webhook-timestamp", "1799411345"]], "payload": 1546916635, "body_bytes": 93, "response_headers": [["connection", "close"], ["content-length", "23"]]}}], "http_status": 410}]', 35, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-2ec0-7d50-a16d-18e9ee520802', 'orders', '{"name": "in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'processing', 1, '2027-01-08 12:29:17.165179+00', 'ab56f176-2af8-46d5-ad17-9d39d014eb0d', 0, NULL, NULL, NULL, '2027-01-08 12:29:07.130473+00', NULL, NULL, '[]', 36, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-2fed-765a-a7b6-8f51c544973c', 'ledger', '{"name": "in-flight-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'in-flight', '{}', NULL, 'held', 0, '2027-01-08 12:29:07.414696+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:07.414696+00', NULL, NULL, '[]', 38, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-2fe1-77b6-a4f1-0733b61d374e', 'ledger', '{"name": "in-flight-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'in-flight', '{}', NULL, 'processing', 1, '2027-01-08 12:29:17.458358+00', '6b672a51-e3fc-4763-8b19-6a16db9cfd8e', 0, NULL, NULL, NULL, '2027-01-08 12:29:07.414696+00', NULL, NULL, '[]', 37, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-3099-72c9-8ff7-7fb72ff60644', 'events', '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'delivered', 1, '2027-01-08 12:29:17.640434+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:07.598774+00', '2027-01-08 12:29:07.648319+00', NULL, '[{"at_ms": 1799411347648, "copies": 2, "result": "delivered", "attempt": 1, "took_ms": 0}]', 39, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-30c2-72d5-8da3-89e2d942ade4', 'crm/events', '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2f546-3099-72c9-8ff7-7fb72ff60644", "outboxd-stable-id": "01a2f546-308e-85cf-9345-d0929471b5d7"}', NULL, 'processing', 1, '2027-01-08 12:29:17.659789+00', '03224116-6864-4790-a00f-57f6c7215f1e', 0, NULL, NULL, NULL, '2027-01-08 12:29:07.598774+00', NULL, NULL, '[]', 40, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-30c2-7938-aced-e14dac27cf4a', 'lake/events', '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2f546-3099-72c9-8ff7-7fb72ff60644", "outboxd-stable-id": "01a2f546-308e-8036-996f-e841db69a501"}', NULL, 'delivered', 1, '2027-01-08 12:29:17.665184+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:07.598774+00', '2027-01-08 12:29:07.702967+00', NULL, '[{"at_ms": 1799411347703, "digest": "f8099014aadc4f797f245b3df6d4f708f6b3934c7e5c7aae76879d6e57e4eb35", "result": "delivered", "attempt": 1, "took_ms": 25, "response": "status 200 for copy-in-flight", "exchanges": [{"ms": 23, "to": "POST http://receiver.invalid/lake", "same": true}], "http_status": 200}]', 41, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-317e-73df-815c-c1017aa0b486', 'orders', '{"name": "cancelled-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'cancelled', '{}', NULL, 'processing', 1, '2027-01-08 12:29:17.853885+00', '3734ffae-5981-45b7-a473-8782c529bc4a', 0, NULL, NULL, NULL, '2027-01-08 12:29:07.823558+00', NULL, NULL, '[]', 42, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-3291-7ed1-9d3a-b9760c14e100', 'invoices', '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "initech"}', NULL, 'delivered', 1, '2027-01-08 12:29:18.156138+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:08.104254+00', '2027-01-08 12:29:08.167599+00', NULL, '[{"at_ms": 1799411348168, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 0}]', 43, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-32c8-7e3d-b3a0-ac3a7d736dfe', 'hooks/invoices', '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "initech", "outboxd-original": "01a2f546-3291-7ed1-9d3a-b9760c14e100", "outboxd-stable-id": "01a2f546-3288-8726-b03d-dcb74f9c050e"}', NULL, 'delivered', 1, '2027-01-08 12:29:18.184163+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:08.104254+00', '2027-01-08 12:29:08.193474+00', NULL, '[{"at_ms": 1799411348193, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 5}]', 44, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-32ed-7a3e-b157-377758d79c75', 'hooks/@endpoints', '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ep_01a2f545375e73228710a14f6c241ece', '{"tenant": "initech", "outboxd-via": "01a2f546-32c8-7e3d-b3a0-ac3a7d736dfe", "outboxd-topic": "invoices", "outboxd-tenant": "initech", "outboxd-original": "01a2f546-3291-7ed1-9d3a-b9760c14e100", "outboxd-stable-id": "01a2f546-3288-8726-b03d-dcb74f9c050e"}', NULL, 'processing', 1, '2027-01-08 12:29:18.214498+00', '33784a0b-63ac-4969-baba-0d09094df145', 0, NULL, NULL, NULL, '2027-01-08 12:29:08.104254+00', NULL, NULL, '[]', 45, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-33a3-7252-a845-2b43e8faf98a', 'payments', '{"name": "in-doubt",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'processing', 1, '2027-01-08 12:29:18.411096+00', '5c19477d-2fb4-48c1-b621-5202cdb860dd', 0, NULL, NULL, NULL, '2027-01-08 12:29:08.377487+00', NULL, NULL, '[]', 46, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-3759-7873-9cfc-8e3b2bb2a9b6', 'orders', '{"name": "waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'customer-7', '{"region": "Zürich"}', NULL, 'pending', 0, '2027-01-08 12:29:09.330481+00', NULL, 0, NULL, NULL, '2126-12-15 12:29:09.330481+00', '2027-01-08 12:29:09.330481+00', NULL, NULL, '[]', 47, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-380c-75aa-95f7-fa7bb42aba1a', 'orders', '{"name": "delayed",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'pending', 0, '2126-12-15 12:29:09.505801+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:09.505801+00', NULL, NULL, '[]', 48, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-390a-7585-8f28-c8efd91e5779', 'reports', '{"name": "paused",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'pending', 0, '2027-01-08 12:29:09.758498+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:09.758498+00', NULL, NULL, '[]', 49, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-39d9-7fa6-99bf-be242ad7abf6', 'ledger', '{"name": "blocked-4",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'pending', 0, '2027-01-08 12:29:09.967477+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:09.967477+00', NULL, NULL, '[]', 50, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-3aa6-74ac-9cf7-5b00f5a3724c', 'ledger', '{"name": "waiting-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'waiting', '{}', NULL, 'pending', 0, '2027-01-08 12:29:10.170086+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:10.170086+00', NULL, NULL, '[]', 51, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-3aae-7d2b-97b3-4900cb06490f', 'ledger', '{"name": "waiting-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'waiting', '{}', NULL, 'pending', 0, '2027-01-08 12:29:10.170086+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:10.170086+00', NULL, NULL, '[]', 52, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-3ab2-7f3f-a77b-6834226a260d', 'ledger', '{"name": "waiting-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'waiting', '{}', NULL, 'pending', 0, '2027-01-08 12:29:10.170086+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:10.170086+00', NULL, NULL, '[]', 53, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-3b77-76bd-b252-a60b842f1638', 'quotas', '{"name": "throttled-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'throttled', '{}', NULL, 'pending', 0, '2027-01-08 12:29:10.380852+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:10.380852+00', NULL, NULL, '[]', 54, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-3c45-79b6-840a-23beeab62c18', 'events', '{"name": "copy-waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'pending', 0, '2027-01-08 12:29:10.586745+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:10.586745+00', NULL, NULL, '[]', 55, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-3d0b-77ec-99b5-d26a5f7db3ae', 'invoices', '{"name": "webhook-waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "acme"}', NULL, 'pending', 0, '2027-01-08 12:29:10.770358+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:10.770358+00', NULL, NULL, '[]', 56, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-3f58-79e0-9066-809fb6f504ff', 'orders', '"base64:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8gISIjJCUmJygpKissLS4vMDEyMzQ1Njc4OTo7PD0+P0BBQkNERUZHSElKS0xNTk9QUVJTVFVWV1hZWltcXV5fYGFiY2RlZmdoaWprbG1ub3BxcnN0dXZ3eHl6e3x9fn+AgYKDhIWGh4iJiouMjY6PkJGSk5SVlpeYmZqbnJ2en6ChoqOkpaanqKmqq6ytrq+wsbKztLW2t7i5uru8vb6/wMHCw8TFxsfIycrLzM3Oz9DR0tPU1dbX2Nna29zd3t/g4eLj5OXm5+jp6uvs7e7v8PHy8/T19vf4+fr7/P3+/w=="', NULL, '{"outboxd-content-type": "application/x-protobuf"}', NULL, 'pending', 0, '2027-01-08 12:29:11.370404+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:11.370404+00', NULL, NULL, '[]', 58, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-417c-7d6c-91cb-b3a220b22f8f', 'orders', '{"name": "replacement",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'cart-1', '{}', NULL, 'pending', 0, '2027-01-08 12:29:11.6589+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:11.914481+00', NULL, NULL, '[]', 60, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f546-41f0-7fbf-bc16-c56668755265', 'reports', '{"name": "replaced-after-the-upgrade",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'report-1', '{}', NULL, 'pending', 0, '2027-01-08 12:29:12.029225+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:29:12.029022+00', NULL, NULL, '[]', 61, NULL);

INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'copies have stable IDs', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this outbox belongs to the environment "production"', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this environment has loaded this plugin: ["production","crm"]', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this environment has loaded this plugin: ["production","hooks"]', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this environment has loaded this plugin: ["production","lake"]', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this environment has loaded this plugin: ["production","ledger"]', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this environment has loaded this plugin: ["production","orders"]', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this environment has loaded this plugin: ["production","payments"]', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this environment has loaded this plugin: ["production","quotas"]', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this environment has loaded this plugin: ["production","ticks"]', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'the IDs of ticks are derived from: "01a2f545-4051-764f-8a9b-904c722b6bfd"', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'a relay has seen this subscriber lately: {"subscriber":{"name":"crm","topics":"events","order":"none","former_name":null},"seen_ms":1799411326025}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'a relay has seen this subscriber lately: {"subscriber":{"name":"hooks","topics":"invoices","order":"none","former_name":null},"seen_ms":1799411326025}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'a relay has seen this subscriber lately: {"subscriber":{"name":"lake","topics":"events","order":"block","former_name":null},"seen_ms":1799411326025}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this plugin version has delivered: {"plugin":"ticks","number":1,"id":"6596c0c56d47af88d7cf61b3bcc4a69bcfc3ecac98ccc7d910a6088bb51984d4"}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this plugin version has delivered: {"plugin":"orders","number":1,"id":"4a2d32598cff7798776de8aa0ef030f6b305baaa1239eea0e256c1bc18f6fe0a"}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this plugin version has delivered: {"plugin":"lake","number":1,"id":"2a6c7c4ddc51ce978630e77c10eb3db34f96895811f0997cabd112f3f2897b91"}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this plugin version has delivered: {"plugin":"crm","number":1,"id":"602d5556d66f7eb756934896a2fe1bb81f6826cfff7f015cd1798b0908f147a6"}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this plugin version has delivered: {"plugin":"hooks","number":1,"id":"d96458137ee68785bcfe0b6a55a806488d5a99c9795eda5e07190745be4501a9"}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('reports', '', '2027-01-08 12:29:06.870475+00');
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('orders', '01a2f546-317e-73df-815c-c1017aa0b486', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('orders', '01a2f546-3ddc-74d1-bef9-c7941e504a94 deleted', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('orders', '01a2f546-317e-73df-815c-c1017aa0b486 cancelled series', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('orders', '01a2f546-4081-788b-87f0-51d87f104c02 deleted', NULL);

INSERT INTO public.outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at) VALUES ('ep_01a2f545375e73228710a14f6c241ece', 'initech', 1, 'http://receiver.invalid/initech', '{*}', '{}', 'whsec_aW5pdGVjaC1leGFtcGxlLXNlY3JldC0x', NULL, NULL, 'enabled', NULL, NULL, NULL, NULL, 1, '2027-01-08 12:28:03.808433+00', '2027-01-08 12:28:03.808433+00');
INSERT INTO public.outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at) VALUES ('ep_01a2f54536777411939b58715a6b8199', 'globex', 1, 'http://receiver.invalid/globex', '{*}', '{}', 'whsec_Z2xvYmV4LWV4YW1wbGUtc2VjcmV0LTAx', NULL, NULL, 'disabled', '2027-01-08 12:28:04.392736+00', 'unpaid', NULL, NULL, 2, '2027-01-08 12:28:03.583483+00', '2027-01-08 12:28:04.392736+00');
INSERT INTO public.outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at) VALUES ('ep_01a2f545356e71da895753289494c8eb', 'acme', 1, 'http://receiver.invalid/acme', '{invoices}', '{"x-plan": "gold"}', 'whsec_YWNtZS1leGFtcGxlLXNlY3JldC0wMDAy', 'whsec_YWNtZS1leGFtcGxlLXNlY3JldC0wMDAx', '2027-01-09 12:28:04.019257+00', 'enabled', NULL, NULL, '2027-01-08 12:29:05.335125+00', 'responded with 500: status 500 for webhook-retrying', 1, '2027-01-08 12:28:03.326947+00', '2027-01-08 12:28:04.019257+00');

INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2f545-3408-7498-81ff-36c4dfbf4834', '2027-01-08 12:28:02.984295+00', 'operator@laptop', 'command', 'stamp', 'environment "production"', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2f545-3580-7149-aa4c-df30b2f9e0e7', '2027-01-08 12:28:03.329201+00', 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2f545356e71da895753289494c8eb" of tenant "acme"', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2f545-3680-7288-9c21-931308e17f98', '2027-01-08 12:28:03.584775+00', 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2f54536777411939b58715a6b8199" of tenant "globex"', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2f545-3760-7335-acf0-5acde1dc9e0b', '2027-01-08 12:28:03.816355+00', 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2f545375e73228710a14f6c241ece" of tenant "initech"', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2f545-382f-73b9-8560-ba5519583048', '2027-01-08 12:28:04.017129+00', 'operator@laptop', 'command', 'rotate-endpoint', 'endpoint "ep_01a2f545356e71da895753289494c8eb" of tenant "acme": grace period of 86400 s', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2f545-3998-73a2-bed0-967663ef31be', '2027-01-08 12:28:04.378606+00', 'operator@laptop', 'command', 'disable-endpoint', 'endpoint "ep_01a2f54536777411939b58715a6b8199" of tenant "globex": "unpaid"', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2f546-2c93-717a-bfaa-6cbd5744ac73', '2027-01-08 12:29:06.582758+00', 'operator@laptop', 'command', 'discard', '01a2f546-169c-7c41-8768-3777ea17429d', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2f546-2d96-749a-a22b-df1b3110a64c', '2027-01-08 12:29:06.862131+00', 'operator@laptop', 'command', 'pause', 'topic "reports"', 1);

INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('ledger', 'Zoë', '01a2f546-1ac3-79ae-afb0-de1ccdc08a9e', '2027-01-08 12:29:02.122826+00', 0, '{}', 0, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('ledger', 'retrying', '01a2f546-1cce-7548-98d6-3b63fab3f0b7', '2027-01-08 12:29:02.566998+00', 0, '{}', 0, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('quotas', 'throttled', NULL, '2027-01-08 12:30:03.161944+00', 0, '{}', 5, 'retry-after');
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('lake/events', 'ordered', '01a2f546-2241-74e9-895a-4dff0b356518', '2027-01-08 12:29:03.998864+00', 0, '{}', 0, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('ledger', 'in-flight', '01a2f546-2fe1-77b6-a4f1-0733b61d374e', '2027-01-08 12:29:07.454499+00', 0, '{}', 0, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('hooks/@endpoints', 'ep_01a2f545375e73228710a14f6c241ece', '01a2f546-32ed-7a3e-b157-377758d79c75', '2027-01-08 12:29:08.210488+00', 0, '{01a2f546-32ed-7a3e-b157-377758d79c75}', 0, NULL);

INSERT INTO public.outbox_limits (name, revision, relay_shares) VALUES ('bank', 4, '{"last_start_us":1799411348401941,"handed_over_us":0,"relays":[{"relay":11153686069582226732,"slots":1,"wanted_slots":1,"wants_starts":false,"served_us":1799411348401941,"plugins":[],"renewed_us":1799411348676425,"expires_us":1799411358676425}]}');

INSERT INTO public.outbox_replacements (topic, replace_key, message_id, spared_id, first_at, due_at, is_forced) VALUES ('orders', 'cart-1', '01a2f546-417c-7d6c-91cb-b3a220b22f8f', NULL, '2027-01-08 12:29:11.6589+00', '2027-01-08 12:29:11.6589+00', false);
INSERT INTO public.outbox_replacements (topic, replace_key, message_id, spared_id, first_at, due_at, is_forced) VALUES ('reports', 'report-1', '01a2f546-41f0-7fbf-bc16-c56668755265', NULL, '2027-01-08 12:29:12.029225+00', '2027-01-08 12:29:12.029225+00', false);

INSERT INTO public.outbox_schedules (name, timetable, since_ms, last_tick_ms) VALUES ('ticks', '* * * * * (UTC)', 1799411286134, 1799411340000);

INSERT INTO public.outbox_sleepers (relay, until) VALUES ('b34a1c66-bcb1-4ff4-aba6-13a71bf516f4', '2027-01-08 12:29:19.409947+00');

INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990189, 'crm/events', '', 2, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990189, 'crm/events', '410 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990189, 'crm/events', '500 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990189, 'events', 'routed', 4, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990189, 'hooks/@endpoints', '', 1, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990189, 'hooks/@endpoints', '500 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990189, 'hooks/@endpoints', 'endpoint-disabled: endpoint # is disabled; enable it, and resend what it missed', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990189, 'hooks/invoices', 'routed', 3, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990189, 'invoices', 'routed', 3, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990189, 'lake/events', '', 2, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990189, 'lake/events', '500 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990189, 'ledger', '410 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990189, 'ledger', '500 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990189, 'orders', '', 1, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990189, 'orders', '410 from receiver.invalid', 0, 2, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990189, 'orders', '500 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990189, 'orders', 'expired: expired before it could be delivered', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990189, 'payments', '410 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990189, 'quotas', '429 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990189, 'ticks', '', 1, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990189, 'verbs', '500 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'crm/events', '', 2, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'crm/events', '410 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'crm/events', '500 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'events', 'routed', 4, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'hooks/@endpoints', '', 1, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'hooks/@endpoints', '500 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'hooks/@endpoints', 'endpoint-disabled: endpoint # is disabled; enable it, and resend what it missed', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'hooks/invoices', 'routed', 3, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'invoices', 'routed', 3, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'lake/events', '', 2, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'lake/events', '500 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'ledger', '410 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'ledger', '500 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'orders', '', 1, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'orders', '410 from receiver.invalid', 0, 2, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'orders', '500 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'orders', 'expired: expired before it could be delivered', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'payments', '410 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'quotas', '429 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'ticks', '', 1, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'verbs', '500 from receiver.invalid', 0, 1, 0);

INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (1, 1, '2027-01-08 12:28:02.347508+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (2, 1, '2027-01-08 12:28:02.347508+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (3, 1, '2027-01-08 12:28:02.347508+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (4, 1, '2027-01-08 12:28:02.347508+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (5, 1, '2027-01-08 12:28:02.347508+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (6, 6, '2027-01-08 12:28:02.347508+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (7, 7, '2027-01-08 12:28:02.347508+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (8, 7, '2027-01-08 12:28:02.347508+00');

SELECT pg_catalog.setval('public.outbox_asleep', 1799411359410, true);

SELECT pg_catalog.setval('public.outbox_seq', 61, true);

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

CREATE INDEX outbox_by_endpoint ON public.outbox USING btree (key, ((id)::text)) WHERE (topic ~~ '%/@endpoints'::text);

CREATE INDEX outbox_by_key ON public.outbox USING btree (key, id) WHERE ((key IS NOT NULL) AND (state = 'delivered'::text));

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
