-- Written by 6e594185. Don't edit this file: see ../README.md.
-- sent /acme webhook-delivered 01a2fe7c-7efa-787b-bb0d-30f814bc211f
-- sent /acme webhook-retrying 01a2fe7c-807d-7b34-9210-eb906cb89739
-- sent /crm copy-dead 01a2fe7c-7d7e-890a-9df2-2f06528bfc74
-- sent /crm copy-in-flight 01a2fe7c-839e-81b7-9885-c038498cd6ab
-- sent /crm copy-ordered-1 01a2fe7c-7e04-822d-bc15-611a1e5d9808
-- sent /crm copy-ordered-2 01a2fe7c-7e04-8c4d-8a45-92869de8eb27
-- sent /crm copy-retrying 01a2fe7c-7d7e-85d0-90a9-ce07827e5dbc
-- sent /initech webhook-in-flight 01a2fe7c-8459-7008-9899-2622578519e0
-- sent /lake copy-dead 01a2fe7c-7d7e-8b62-9329-5e5d4defb317
-- sent /lake copy-in-flight 01a2fe7c-839e-8e33-b6b5-eac75e715284
-- sent /lake copy-ordered-1 01a2fe7c-7e04-88f5-a9e5-6e77836f5a70
-- sent /lake copy-retrying 01a2fe7c-7d7e-82b3-9ad8-04d4d2433b91
-- sent /ledger blocked-1 01a2fe7c-7c28-7831-afd6-7501d772d965
-- sent /ledger in-flight-1 01a2fe7c-8352-7e7f-909a-323711267e2e
-- sent /ledger retrying-1 01a2fe7c-7cbf-7893-a4f5-3d53b463c18e
-- sent /ledger run-1 01a2fe7c-885b-7e49-bb1e-f5c33292733c
-- sent /ledger run-2 01a2fe7c-885e-7989-967b-25a831c27dfa
-- sent /ledger run-3 01a2fe7c-885f-71c7-8112-f9fb9c9a0ab7
-- sent /ledger run-4 01a2fe7c-885f-788f-8c94-7caa4912676a
-- sent /ledger run-5 01a2fe7c-8860-707f-a971-46da734688f5
-- sent /orders cancelled-in-flight 01a2fe7c-8402-7516-bf55-c5ace1f69893
-- sent /orders dead 01a2fe7c-7af5-7077-bf34-c4759c6d1822
-- sent /orders delivered 01a2fe7c-7a34-747f-9ed4-3969d4675d66
-- sent /orders discarded 01a2fe7c-7af5-7902-8e12-3e38a16f82c6
-- sent /orders in-flight 01a2fe7c-82fe-77e3-8974-5d9659558e91
-- sent /orders retrying 01a2fe7c-7af0-7d75-9493-331d8ad58eb8
-- sent /payments in-doubt 01a2fe7c-84b1-7e29-a383-933233cdc350
-- sent /payments recorded 01a2fe7c-8134-7a10-acf1-7b24ccc908e6
-- sent /quotas throttled-1 01a2fe7c-7d22-7d79-ac31-d0ece4b0dc61
-- sent /steps/1 checkpoint 01a2fe7c-7e7e-70de-acaa-fdc2d04e4b00
-- sent /steps/2 checkpoint 01a2fe7c-7e7e-70de-acaa-fdc2d04e4b00-s1
-- sent /ticks unnamed 01a2fe7c-78e0-7040-9162-8ee679cca105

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
begin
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
        where t.topic = old_topic or o.id is not null;
        if ids is null then
            return;
        end if;
        -- A message that another transaction has deleted meanwhile may have a replacement, so start over. The exception releases
        -- this block's locks. Otherwise the next try would add locks out of order, and could deadlock with another cancel.
        begin
            perform from public."outbox" as l where l.id = any (ids) and l.state not in ('processing', 'delivered') order by l.id for update;
            if (select count(*) from public."outbox" as m where m.id = any (ids)) < cardinality(ids) then
                raise no_data_found;
            end if;
        exception when no_data_found then
            continue;
        end;
        select * into cancelled, attempted, in_flight from public."outbox_withdraw"(topics, ids);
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
        return;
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
    if (octet_length(new_tenant) between 1 and 255 and new_tenant collate "C" !~ '[[:cntrl:]]') is not true then
        raise exception 'invalid endpoint tenant: use 1 to 255 bytes without control characters' using errcode = 'invalid_parameter_value';
    end if;
    perform public."outbox_endpoint_check"(coalesce(new_url, ''), new_topics, new_headers, new_secret);
    if concat(new_url, new_headers) ~* '[[]secret]|%5bsecret%5d' then
        raise exception 'invalid endpoint URL or header: "[secret]" only stands for the value that is stored in its place; pass the full value'
            using errcode = 'invalid_parameter_value';
    end if;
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

CREATE FUNCTION public.outbox_endpoint_configure(tenant text, id text, config jsonb) RETURNS void
    LANGUAGE plpgsql
    AS $_$
declare
    is_own boolean := public."outbox_require_own"('public."outbox_endpoint_configure"');
    filter_fields jsonb := coalesce(nullif($3 -> 'filter', 'null'), '{}');
    format_name jsonb := nullif($3 -> 'format', 'null');
    problem text;
begin
    perform public."outbox_endpoint_lock"($1, $2);
    if (case when jsonb_typeof($3) = 'object' then $3 - 'filter' - 'format' = '{}' and octet_length($3::text) <= 32768 end) is not true then
        problem := 'invalid endpoint config: use a JSON object of at most 32 KiB, with only the keys "filter" and "format"';
    elsif jsonb_typeof(format_name) <> 'string' or (format_name #>> '{}') collate "C" !~ '^[A-Za-z0-9._-]{1,64}$' then
        problem := 'invalid endpoint format: use a name of 1 to 64 letters, digits, ".", "_" and "-"';
    elsif (
        case when jsonb_typeof(filter_fields) <> 'object' then true else (
            select count(*) > 10 or bool_or(length(f.key) > 255 or f.key collate "C" !~ '^payload([.][A-Za-z0-9_-]+)+$')
            from jsonb_each(filter_fields) as f
        ) end
    ) then
        problem := 'invalid endpoint filter: use an object of at most 10 fields, with names such as "payload.region"';
    elsif exists (
        select
        from jsonb_each(filter_fields) as f
        where f.value in ('null', '[]', '{}') or case jsonb_typeof(f.value)
            when 'array' then exists (
                select from jsonb_array_elements(f.value) as v where jsonb_typeof(v.value) in ('null', 'array', 'object')
            )
            when 'object' then exists (
                select from jsonb_each(f.value) as b where b.key not in ('min', 'max') or jsonb_typeof(b.value) <> 'number'
            )
        end
    ) then
        problem := 'invalid endpoint filter: give each field a value, a list of values, or a range of numbers as in {"min": 1, "max": 9}';
    elsif (
        select sum(case jsonb_typeof(f.value) when 'array' then jsonb_array_length(f.value) else 1 end) > 100
        from jsonb_each(filter_fields) as f
    ) then
        problem := 'invalid endpoint filter: use at most 100 values in total';
    end if;
    if problem is not null then
        raise exception '%', problem using errcode = 'invalid_parameter_value';
    end if;
    update public."outbox_endpoints" as e
    set failing_since = case when e.state = 'enabled' then null else e.failing_since end,
        last_error = case when e.state = 'enabled' then null else e.last_error end,
        revision = e.revision + 1,
        config = $3,
        updated_at = now()
    where e.id = $2
        and coalesce(e.config, '{}') <> $3;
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
    is_changed boolean;
    has_stray_mask boolean;
begin
    perform public."outbox_endpoint_lock"($1, $2);
    perform public."outbox_endpoint_check"($3, $4, $5, null);
    select
        (e.url <> $3 or e.topics <> $4) is true,
        e.url <> $3 and $3 ~* '[[]secret]|%5bsecret%5d' or exists (
            select from jsonb_each_text($5) as h where h.value ~* '[[]secret]|%5bsecret%5d' and e.headers ->> h.key is distinct from h.value
        )
    into is_changed, has_stray_mask
    from public."outbox_endpoints" as e
    where e.id = $2;
    if has_stray_mask then
        raise exception 'invalid endpoint URL or header: "[secret]" only stands for the value that is stored in its place; pass the full value'
            using errcode = 'invalid_parameter_value';
    end if;
    update public."outbox_endpoints" as e
    set failing_since = case when is_changed and e.state = 'enabled' then null else e.failing_since end,
        last_error = case when is_changed and e.state = 'enabled' then null else e.last_error end,
        revision = e.revision + is_changed::integer,
        url = coalesce($3, e.url),
        topics = coalesce($4, e.topics),
        headers = coalesce($5, e.headers),
        is_sealed = e.is_sealed and $3 is null and $5 is null,
        updated_at = now()
    where e.id = $2;
end
$_$;

CREATE FUNCTION public.outbox_is_first() RETURNS boolean
    LANGUAGE plpgsql
    AS $$
begin
    return current_setting('outboxd.published_first_at', true) <> '';
end
$$;

CREATE FUNCTION public.outbox_is_valid(topic text, state text, attempts bigint, lapses bigint, headers jsonb, history jsonb) RETURNS boolean
    LANGUAGE plpgsql IMMUTABLE
    AS $$
begin
    return topic <> ''
        and state = any ('{pending,processing,held,delivered,dead}')
        and attempts >= 0
        and lapses >= 0
        and jsonb_typeof(headers) = 'object'
        and jsonb_typeof(history) = 'array';
end
$$;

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
        new_topic, new_payload, coalesce(new_key, new_replace_key),
        coalesce(new_headers, '{}') || jsonb_build_object('outboxd-replace-key', new_replace_key), null,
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

CREATE FUNCTION public.outbox_require_features(feature text) RETURNS void
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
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

CREATE FUNCTION public.outbox_should_wake(available_at timestamp with time zone, asleep regclass) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
begin
    return available_at <= statement_timestamp() and pg_sequence_last_value(asleep) > date_part('epoch', clock_timestamp()) * 1000;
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

COMMENT ON VIEW public.outbox_endpoint_deliveries IS 'outboxd revision 6';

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
    config jsonb,
    notified_failing_since timestamp with time zone,
    sealed text,
    sealed_key text,
    is_sealed boolean DEFAULT false NOT NULL,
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

INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-78e0-7040-9162-8ee679cca105', 'ticks', '{"schedule":"ticks","scheduled_at":"2027-01-10T07:25:00+00:00"}', 'ticks', '{"outboxd-schedule": "ticks", "outboxd-scheduled-at": "2027-01-10T07:25:00+00:00"}', NULL, 'delivered', 1, '2027-01-10 07:25:10.053589+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:00.032746+00', '2027-01-10 07:25:00.073708+00', NULL, '[{"at_ms": 1799565900074, "digest": "39dcbfda0c68859bf9fcecedbca492f6e9dc01ca2d0175899e497a8b8d0bb46e", "result": "delivered", "attempt": 1, "took_ms": 5, "response": "status 200 for unnamed", "exchanges": [{"ms": 2, "to": "POST http://receiver.invalid/ticks", "same": true}], "http_status": 200}]', 1, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7a34-747f-9ed4-3969d4675d66', 'orders', '{"name": "delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', 'order-1', 'delivered', 1, '2027-01-10 07:25:10.362559+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:00.332476+00', '2027-01-10 07:25:00.385353+00', NULL, '[{"at_ms": 1799565900385, "digest": "884add9de80216760944a4750a6e1eab839ae0bc400dfb8c495afb25c3031b9b", "result": "delivered", "attempt": 1, "took_ms": 15, "response": "status 200 for delivered", "exchanges": [{"ms": 4, "to": "POST http://receiver.invalid/orders", "same": true}], "http_status": 200}]', 2, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7af0-7d75-9493-331d8ad58eb8', 'orders', '{"name": "retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"region": "Zürich"}', NULL, 'pending', 1, '2027-01-10 07:26:00.570634+00', NULL, 0, 'responded with 500: status 500 for retrying', 'retry', NULL, '2027-01-10 07:25:00.519711+00', NULL, NULL, '[{"wait": {"cause": 1525186677, "delay_ms": 60000, "plain_ms": 60000, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 0}, "at_ms": 1799565900571, "error": "responded with 500: status 500 for retrying", "digest": "884add9de80216760944a4750a6e1eab839ae0bc400dfb8c495afb25c3031b9b", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/orders", "took_ms": 13, "response": "status 500 for retrying", "exchanges": [{"ms": 12, "to": "POST http://receiver.invalid/orders", "same": true}], "http_status": 500}]', 3, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7af5-7077-bf34-c4759c6d1822', 'orders', '{"name": "dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"region": "Zürich"}', NULL, 'dead', 1, '2027-01-10 07:25:10.539659+00', NULL, 0, 'responded with 410: status 410 for dead', 'cancelled', NULL, '2027-01-10 07:25:00.519711+00', NULL, '2027-01-10 07:25:00.586824+00', '[{"at_ms": 1799565900587, "error": "responded with 410: status 410 for dead", "digest": "884add9de80216760944a4750a6e1eab839ae0bc400dfb8c495afb25c3031b9b", "reason": "cancelled", "result": "dead", "attempt": 1, "request": "POST http://receiver.invalid/orders", "took_ms": 30, "response": "status 410 for dead", "exchanges": [{"ms": 9, "to": "POST http://receiver.invalid/orders", "same": true}], "http_status": 410}]', 4, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7ba9-79cb-a5c9-c58751759def', 'orders', '{"name": "expired",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'dead', 1, '2027-01-10 07:25:10.863285+00', NULL, 0, 'expired before it could be delivered', 'expired', '2027-01-10 07:25:00.804303+00', '2027-01-10 07:25:00.704303+00', NULL, '2027-01-10 07:25:00.901207+00', '[{"at_ms": 1799565900901, "error": "expired before it could be delivered", "reason": "expired", "result": "dead", "attempt": 1, "took_ms": 0}]', 6, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7af5-7902-8e12-3e38a16f82c6', 'orders', '{"name": "discarded",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"region": "Zürich"}', NULL, 'dead', 1, '2027-01-10 07:25:10.539659+00', NULL, 0, 'discarded by an operator', 'discarded', NULL, '2027-01-10 07:25:00.519711+00', NULL, '2027-01-10 07:25:02.406922+00', '[{"at_ms": 1799565900579, "error": "responded with 410: status 410 for discarded", "digest": "884add9de80216760944a4750a6e1eab839ae0bc400dfb8c495afb25c3031b9b", "reason": "cancelled", "result": "dead", "attempt": 1, "request": "POST http://receiver.invalid/orders", "took_ms": 20, "response": "status 410 for discarded", "exchanges": [{"ms": 19, "to": "POST http://receiver.invalid/orders", "same": true}], "http_status": 410}]', 5, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7c2e-7b92-96d0-cb34d0f78d09', 'ledger', '{"name": "blocked-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'held', 0, '2027-01-10 07:25:00.833173+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:00.833173+00', NULL, NULL, '[]', 8, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7c2f-73bf-bd2d-b95379952d40', 'ledger', '{"name": "blocked-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'held', 0, '2027-01-10 07:25:00.833173+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:00.833173+00', NULL, NULL, '[]', 9, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7c28-7831-afd6-7501d772d965', 'ledger', '{"name": "blocked-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'dead', 1, '2027-01-10 07:25:10.883825+00', NULL, 0, 'responded with 410: status 410 for blocked-1', 'cancelled', NULL, '2027-01-10 07:25:00.833173+00', NULL, '2027-01-10 07:25:00.914218+00', '[{"at_ms": 1799565900914, "error": "responded with 410: status 410 for blocked-1", "digest": "258273d8d8ced4194767a3c20b9f670702e154ae4de6427c64977adfc2d0091b", "reason": "cancelled", "result": "dead", "attempt": 1, "request": "POST http://receiver.invalid/ledger", "took_ms": 11, "response": "status 410 for blocked-1", "exchanges": [{"ms": 9, "to": "POST http://receiver.invalid/ledger", "same": true}], "http_status": 410}]', 7, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7cbf-7893-a4f5-3d53b463c18e', 'ledger', '{"name": "retrying-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'retrying', '{}', NULL, 'pending', 1, '2027-01-10 07:26:01.021815+00', NULL, 0, 'responded with 500: status 500 for retrying-1', 'retry', NULL, '2027-01-10 07:25:00.984606+00', NULL, NULL, '[{"wait": {"cause": 1525186677, "delay_ms": 60000, "plain_ms": 60000, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 0}, "at_ms": 1799565901022, "error": "responded with 500: status 500 for retrying-1", "digest": "258273d8d8ced4194767a3c20b9f670702e154ae4de6427c64977adfc2d0091b", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/ledger", "took_ms": 10, "response": "status 500 for retrying-1", "carryover": {"probe_due_ms": 15000}, "exchanges": [{"ms": 3, "to": "POST http://receiver.invalid/ledger", "same": true}], "http_status": 500}]', 10, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7cc1-7e3e-8b17-9fac222e15f4', 'ledger', '{"name": "retrying-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'retrying', '{}', NULL, 'held', 0, '2027-01-10 07:25:01.025367+00', NULL, 0, 'released because it has to wait for an earlier message of its key', 'interrupted', NULL, '2027-01-10 07:25:00.984606+00', NULL, NULL, '[{"wait": {"cause": 0, "delay_ms": 0, "plain_ms": 0, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 0}, "at_ms": 1799565901025, "error": "released because it has to wait for an earlier message of its key", "reason": "interrupted", "result": "released", "attempt": 1, "took_ms": 0}]', 11, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7d22-7d79-ac31-d0ece4b0dc61', 'quotas', '{"name": "throttled-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'throttled', '{}', NULL, 'pending', 1, '2027-01-10 07:26:01.114108+00', NULL, 0, 'responded with 429: status 429 for throttled-1', 'retry', NULL, '2027-01-10 07:25:01.084553+00', NULL, NULL, '[{"wait": {"cause": 1525186677, "delay_ms": 60000, "plain_ms": 60000, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 60000}, "at_ms": 1799565901114, "error": "responded with 429: status 429 for throttled-1", "digest": "760c44ef7b6b2a019a302088bed93ae5091191bbd79e1a664a3e255ec8be809b", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/quotas", "took_ms": 5, "response": "status 429 for throttled-1", "exchanges": [{"ms": 2, "to": "POST http://receiver.invalid/quotas", "same": true}], "http_status": 429}]', 12, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7d85-7937-b50d-2a70cede4d6b', 'events', '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'delivered', 1, '2027-01-10 07:25:11.203648+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:01.182582+00', '2027-01-10 07:25:01.213523+00', NULL, '[{"at_ms": 1799565901214, "copies": 2, "result": "delivered", "attempt": 1, "took_ms": 1}]', 13, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7d87-7d13-ae84-15faf268afc2', 'events', '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'delivered', 1, '2027-01-10 07:25:11.203648+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:01.182582+00', '2027-01-10 07:25:01.213523+00', NULL, '[{"at_ms": 1799565901214, "copies": 2, "result": "delivered", "attempt": 1, "took_ms": 0}]', 14, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7da5-7a87-a708-f3fae518b714', 'crm/events', '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2fe7c-7d87-7d13-ae84-15faf268afc2", "outboxd-stable-id": "01a2fe7c-7d7e-890a-9df2-2f06528bfc74"}', NULL, 'dead', 1, '2027-01-10 07:25:11.23842+00', NULL, 0, 'responded with 410: status 410 for copy-dead', 'cancelled', NULL, '2027-01-10 07:25:01.182582+00', NULL, '2027-01-10 07:25:01.268315+00', '[{"at_ms": 1799565901268, "error": "responded with 410: status 410 for copy-dead", "digest": "3cddd408925b8e5ea0075195480c71fc31119f7a0dfedb187766e10a4a346dcf", "reason": "cancelled", "result": "dead", "attempt": 1, "request": "POST http://receiver.invalid/crm", "took_ms": 16, "response": "status 410 for copy-dead", "exchanges": [{"ms": 13, "to": "POST http://receiver.invalid/crm", "same": true}], "http_status": 410}]', 17, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7da4-7f43-af50-6820b674c3f2', 'crm/events', '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2fe7c-7d85-7937-b50d-2a70cede4d6b", "outboxd-stable-id": "01a2fe7c-7d7e-85d0-90a9-ce07827e5dbc"}', NULL, 'pending', 1, '2027-01-10 07:26:01.276492+00', NULL, 0, 'responded with 500: status 500 for copy-retrying', 'retry', NULL, '2027-01-10 07:25:01.182582+00', NULL, NULL, '[{"wait": {"cause": 1525186677, "delay_ms": 60000, "plain_ms": 60000, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 0}, "at_ms": 1799565901276, "error": "responded with 500: status 500 for copy-retrying", "digest": "3cddd408925b8e5ea0075195480c71fc31119f7a0dfedb187766e10a4a346dcf", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/crm", "took_ms": 21, "response": "status 500 for copy-retrying", "exchanges": [{"ms": 13, "to": "POST http://receiver.invalid/crm", "same": true}], "http_status": 500}]', 15, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7da5-7af5-b18d-caddf27419eb', 'lake/events', '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2fe7c-7d87-7d13-ae84-15faf268afc2", "outboxd-stable-id": "01a2fe7c-7d7e-8b62-9329-5e5d4defb317"}', NULL, 'delivered', 1, '2027-01-10 07:25:11.244307+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:01.182582+00', '2027-01-10 07:25:01.28464+00', NULL, '[{"at_ms": 1799565901285, "digest": "c5bbf4027deeb90aadfbe657706c39f9bbca9508ac7df76ff7cf97f5620208f5", "result": "delivered", "attempt": 1, "took_ms": 17, "response": "status 200 for copy-dead", "exchanges": [{"ms": 2, "to": "POST http://receiver.invalid/lake", "same": true}], "http_status": 200}]', 18, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7da5-79cf-9719-bc6666b85caf', 'lake/events', '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2fe7c-7d85-7937-b50d-2a70cede4d6b", "outboxd-stable-id": "01a2fe7c-7d7e-82b3-9ad8-04d4d2433b91"}', NULL, 'delivered', 1, '2027-01-10 07:25:11.244307+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:01.182582+00', '2027-01-10 07:25:01.276492+00', NULL, '[{"at_ms": 1799565901276, "digest": "c5bbf4027deeb90aadfbe657706c39f9bbca9508ac7df76ff7cf97f5620208f5", "result": "delivered", "attempt": 1, "took_ms": 14, "response": "status 200 for copy-retrying", "exchanges": [{"ms": 12, "to": "POST http://receiver.invalid/lake", "same": true}], "http_status": 200}]', 16, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7e0c-71e8-98b5-7491802b775d', 'events', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{}', NULL, 'delivered', 1, '2027-01-10 07:25:11.335472+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:01.316711+00', '2027-01-10 07:25:01.339687+00', NULL, '[{"at_ms": 1799565901340, "copies": 2, "result": "delivered", "attempt": 1, "took_ms": 0}]', 19, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7e0e-7964-9b81-285b0d1ef213', 'events', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{}', NULL, 'delivered', 1, '2027-01-10 07:25:11.335472+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:01.316711+00', '2027-01-10 07:25:01.353585+00', NULL, '[{"at_ms": 1799565901354, "copies": 2, "result": "delivered", "attempt": 1, "took_ms": 0}]', 20, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7e1c-743a-86c7-b3bc085da80e', 'crm/events', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{"outboxd-original": "01a2fe7c-7e0c-71e8-98b5-7491802b775d", "outboxd-stable-id": "01a2fe7c-7e04-822d-bc15-611a1e5d9808"}', NULL, 'delivered', 1, '2027-01-10 07:25:11.352738+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:01.316711+00', '2027-01-10 07:25:01.377733+00', NULL, '[{"at_ms": 1799565901378, "digest": "3cddd408925b8e5ea0075195480c71fc31119f7a0dfedb187766e10a4a346dcf", "result": "delivered", "attempt": 1, "took_ms": 16, "response": "status 200 for copy-ordered-1", "exchanges": [{"ms": 5, "to": "POST http://receiver.invalid/crm", "same": true}], "http_status": 200}]', 21, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7e1c-779a-a500-67ac0192e9ad', 'lake/events', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{"outboxd-original": "01a2fe7c-7e0c-71e8-98b5-7491802b775d", "outboxd-stable-id": "01a2fe7c-7e04-88f5-a9e5-6e77836f5a70"}', NULL, 'pending', 1, '2027-01-10 07:26:01.385397+00', NULL, 0, 'responded with 500: status 500 for copy-ordered-1', 'retry', NULL, '2027-01-10 07:25:01.316711+00', NULL, NULL, '[{"wait": {"cause": 1525186677, "delay_ms": 60000, "plain_ms": 60000, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 0}, "at_ms": 1799565901385, "error": "responded with 500: status 500 for copy-ordered-1", "digest": "c5bbf4027deeb90aadfbe657706c39f9bbca9508ac7df76ff7cf97f5620208f5", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/lake", "took_ms": 17, "response": "status 500 for copy-ordered-1", "carryover": {"probe_due_ms": 15000}, "exchanges": [{"ms": 16, "to": "POST http://receiver.invalid/lake", "same": true}], "http_status": 500}]', 22, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7e2a-782d-b748-31d681e48942', 'lake/events', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{"outboxd-original": "01a2fe7c-7e0e-7964-9b81-285b0d1ef213", "outboxd-stable-id": "01a2fe7c-7e04-8ab8-84e9-d8bee19a1d8e"}', NULL, 'held', 0, '2027-01-10 07:25:01.353585+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:01.316711+00', NULL, NULL, '[]', 24, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7e2a-7507-8e68-07721d855a1f', 'crm/events', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{"outboxd-original": "01a2fe7c-7e0e-7964-9b81-285b0d1ef213", "outboxd-stable-id": "01a2fe7c-7e04-8c4d-8a45-92869de8eb27"}', NULL, 'delivered', 1, '2027-01-10 07:25:11.375253+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:01.316711+00', '2027-01-10 07:25:01.398572+00', NULL, '[{"at_ms": 1799565901399, "digest": "3cddd408925b8e5ea0075195480c71fc31119f7a0dfedb187766e10a4a346dcf", "result": "delivered", "attempt": 1, "took_ms": 7, "response": "status 200 for copy-ordered-2", "exchanges": [{"ms": 5, "to": "POST http://receiver.invalid/crm", "same": true}], "http_status": 200}]', 23, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7efa-787b-bb0d-30f814bc211f', 'invoices', '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "acme"}', NULL, 'delivered', 1, '2027-01-10 07:25:11.58305+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:01.553756+00', '2027-01-10 07:25:01.591076+00', NULL, '[{"at_ms": 1799565901591, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 0}]', 26, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7e7e-70de-acaa-fdc2d04e4b00', 'verbs', '{"name": "checkpoint", "do": "steps", "url": "http://receiver.invalid/steps", "topic": "receipts"}', NULL, '{}', NULL, 'pending', 1, '2027-01-10 07:26:01.488409+00', NULL, 0, 'step 2: Ok(Response { status: 500, headers: [("content-length", "25"), ("connection", "close")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })', 'retry', NULL, '2027-01-10 07:25:01.429592+00', NULL, NULL, '[{"wait": {"cause": 1525186677, "delay_ms": 60000, "plain_ms": 60000, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 0}, "at_ms": 1799565901488, "error": "step 2: Ok(Response { status: 500, headers: [(\"content-length\", \"25\"), (\"connection\", \"close\")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })", "digest": "a09728fefb09bb5e7a843f4436b7d258e324d54434fc95030d8aaaed0a56cddd", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/steps/2", "took_ms": 23, "response": "status 500 for checkpoint", "exchanges": [{"ms": 6, "to": "POST http://receiver.invalid/steps/1", "status": 200, "response": "status 200 for checkpoint", "response_headers": [["connection", "close"], ["content-length", "25"]]}, {"ms": 6, "to": "POST http://receiver.invalid/steps/2", "same": true, "step": 1}], "http_status": 500}]', 25, '\x0000000163686172676564');
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7f1b-77e8-9b16-666e7592fd21', 'hooks/invoices', '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "acme", "outboxd-original": "01a2fe7c-7efa-787b-bb0d-30f814bc211f", "outboxd-stable-id": "01a2fe7c-7ef1-807e-b4d9-851fd523ed20"}', NULL, 'delivered', 1, '2027-01-10 07:25:11.609778+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:01.553756+00', '2027-01-10 07:25:01.617071+00', NULL, '[{"at_ms": 1799565901617, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 5}]', 27, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-7f31-7b12-b01e-a11f96398fc0', 'hooks/@endpoints', '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ep_01a2fe7c5de874e49fbd5bbfd70e288f', '{"tenant": "acme", "outboxd-via": "01a2fe7c-7f1b-77e8-9b16-666e7592fd21", "outboxd-topic": "invoices", "outboxd-tenant": "acme", "outboxd-original": "01a2fe7c-7efa-787b-bb0d-30f814bc211f", "outboxd-stable-id": "01a2fe7c-7ef1-807e-b4d9-851fd523ed20"}', NULL, 'delivered', 1, '2027-01-10 07:25:11.630159+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:01.553756+00', '2027-01-10 07:25:01.653124+00', NULL, '[{"at_ms": 1799565901653, "digest": "5e39e993d96ac6e125d237db104e8d2d7b62c8b9a59f6b3748137a3753d5d7da", "result": "delivered", "attempt": 1, "took_ms": 16, "response": "status 200 for webhook-delivered", "exchanges": [{"ms": 5, "to": "POST http://receiver.invalid/acme", "same": true}], "http_status": 200}]', 28, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-807d-7b34-9210-eb906cb89739', 'invoices', '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "acme"}', NULL, 'delivered', 1, '2027-01-10 07:25:11.957224+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:01.942492+00', '2027-01-10 07:25:01.961887+00', NULL, '[{"at_ms": 1799565901962, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 0}]', 29, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-808a-7706-90cf-33a8d570ad2a', 'hooks/invoices', '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "acme", "outboxd-original": "01a2fe7c-807d-7b34-9210-eb906cb89739", "outboxd-stable-id": "01a2fe7c-8076-8958-8c4d-278e02cc1241"}', NULL, 'delivered', 1, '2027-01-10 07:25:11.967894+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:01.942492+00', '2027-01-10 07:25:01.972504+00', NULL, '[{"at_ms": 1799565901973, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 1}]', 30, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8095-7f38-896e-b2a986220221', 'hooks/@endpoints', '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ep_01a2fe7c5de874e49fbd5bbfd70e288f', '{"tenant": "acme", "outboxd-via": "01a2fe7c-808a-7706-90cf-33a8d570ad2a", "outboxd-topic": "invoices", "outboxd-tenant": "acme", "outboxd-original": "01a2fe7c-807d-7b34-9210-eb906cb89739", "outboxd-stable-id": "01a2fe7c-8076-8958-8c4d-278e02cc1241"}', NULL, 'pending', 1, '2027-01-10 07:26:01.994914+00', NULL, 0, 'responded with 500: status 500 for webhook-retrying', 'retry', NULL, '2027-01-10 07:25:01.942492+00', NULL, NULL, '[{"wait": {"cause": 4224451111, "delay_ms": 60000, "plain_ms": 60000, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 0}, "at_ms": 1799565901995, "error": "responded with 500: status 500 for webhook-retrying", "digest": "5e39e993d96ac6e125d237db104e8d2d7b62c8b9a59f6b3748137a3753d5d7da", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/acme", "took_ms": 10, "response": "status 500 for webhook-retrying", "exchanges": [{"ms": 4, "to": "POST http://receiver.invalid/acme", "same": true}], "http_status": 500}]', 31, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-80de-7477-ad2f-40b40e355d2f', 'invoices', '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "globex"}', NULL, 'delivered', 1, '2027-01-10 07:25:12.055326+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:02.039245+00', '2027-01-10 07:25:02.060135+00', NULL, '[{"at_ms": 1799565902060, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 0}]', 32, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-80ed-70d5-a647-e4d547c4b1b4', 'hooks/invoices', '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "globex", "outboxd-original": "01a2fe7c-80de-7477-ad2f-40b40e355d2f", "outboxd-stable-id": "01a2fe7c-80d7-82e1-94a0-bb068eea2fe7"}', NULL, 'delivered', 1, '2027-01-10 07:25:12.074986+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:02.039245+00', '2027-01-10 07:25:02.083967+00', NULL, '[{"at_ms": 1799565902084, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 2}]', 33, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8104-7a5a-b64b-57729f7fed1a', 'hooks/@endpoints', '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ep_01a2fe7c5e2c71f5b87c1712883b8cc5', '{"tenant": "globex", "outboxd-via": "01a2fe7c-80ed-70d5-a647-e4d547c4b1b4", "outboxd-topic": "invoices", "outboxd-tenant": "globex", "outboxd-original": "01a2fe7c-80de-7477-ad2f-40b40e355d2f", "outboxd-stable-id": "01a2fe7c-80d7-82e1-94a0-bb068eea2fe7"}', NULL, 'dead', 1, '2027-01-10 07:25:12.09074+00', NULL, 0, 'tenant "globex" has a disabled endpoint, "ep_01a2fe7c5e2c71f5b87c1712883b8cc5"; enable it, and resend what it missed', 'endpoint-disabled', NULL, '2027-01-10 07:25:02.039245+00', NULL, '2027-01-10 07:25:02.096665+00', '[{"at_ms": 1799565902097, "error": "tenant \"globex\" has a disabled endpoint, \"ep_01a2fe7c5e2c71f5b87c1712883b8cc5\"; enable it, and resend what it missed", "reason": "endpoint-disabled", "result": "dead", "attempt": 1, "took_ms": 1, "response": "Not sent: the endpoint is disabled"}]', 34, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8134-7a10-acf1-7b24ccc908e6', 'payments', '{"name": "recorded",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'dead', 1, '2027-01-10 07:25:12.15304+00', NULL, 0, 'responded with 410: status 410 for recorded', 'cancelled', NULL, '2027-01-10 07:25:02.126161+00', NULL, '2027-01-10 07:25:02.16016+00', '[{"at_ms": 1799565902160, "error": "responded with 410: status 410 for recorded", "digest": "40c7fc416f598ce906c532119ceeb13c221ec5003e6f62ef93ad768cf1ec1d4f", "reason": "cancelled", "result": "dead", "attempt": 1, "request": "POST http://receiver.invalid/payments", "took_ms": 6, "response": "status 410 for recorded", "exchanges": [{"ms": 1, "to": "POST http://receiver.invalid/payments", "same": true, "content": {"headers": [["content-type", "application/json"], ["idempotency-key", "01a2fe7c-8134-7a10-acf1-7b24ccc908e6"], ["user-agent", "outboxd-webhook/0.2.0"], ["webhook-id", "01a2fe7c-8134-7a10-acf1-7b24ccc908e6"], ["webhook-timestamp", "1799565902"]], "payload": 1546916635, "body_bytes": 93, "response_headers": [["connection", "close"], ["content-length", "23"]]}}], "http_status": 410}]', 35, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-83a5-7629-b2df-460721a486c0', 'events', '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'delivered', 1, '2027-01-10 07:25:12.771343+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:02.750858+00', '2027-01-10 07:25:02.776298+00', NULL, '[{"at_ms": 1799565902776, "copies": 2, "result": "delivered", "attempt": 1, "took_ms": 0}]', 39, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-82fe-77e3-8974-5d9659558e91', 'orders', '{"name": "in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'processing', 1, '2027-01-10 07:25:13.386347+00', '3da0de0f-8d5b-4713-a201-ee7d52d9908e', 0, NULL, NULL, NULL, '2027-01-10 07:25:02.58456+00', NULL, NULL, '[]', 36, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8352-7e7f-909a-323711267e2e', 'ledger', '{"name": "in-flight-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'in-flight', '{}', NULL, 'processing', 1, '2027-01-10 07:25:13.386347+00', '10e428a6-eb38-4df0-8d61-58b033947d1a', 0, NULL, NULL, NULL, '2027-01-10 07:25:02.668684+00', NULL, NULL, '[]', 37, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8355-72a4-afd5-7c941a0cebe0', 'ledger', '{"name": "in-flight-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'in-flight', '{}', NULL, 'held', 0, '2027-01-10 07:25:00.687203+00', NULL, 0, 'released because it has to wait for an earlier message of its key', 'interrupted', NULL, '2027-01-10 07:25:02.668684+00', NULL, NULL, '[{"wait": {"cause": 0, "delay_ms": 0, "plain_ms": 0, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 0}, "at_ms": 1799565903687, "error": "released because it has to wait for an earlier message of its key", "reason": "interrupted", "result": "released", "attempt": 1, "took_ms": 0}]', 38, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-83ba-757d-b0a8-a43300b9aaee', 'lake/events', '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2fe7c-83a5-7629-b2df-460721a486c0", "outboxd-stable-id": "01a2fe7c-839e-8e33-b6b5-eac75e715284"}', NULL, 'delivered', 1, '2027-01-10 07:25:12.788766+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:02.750858+00', '2027-01-10 07:25:02.799311+00', NULL, '[{"at_ms": 1799565902799, "digest": "c5bbf4027deeb90aadfbe657706c39f9bbca9508ac7df76ff7cf97f5620208f5", "result": "delivered", "attempt": 1, "took_ms": 3, "response": "status 200 for copy-in-flight", "exchanges": [{"ms": 1, "to": "POST http://receiver.invalid/lake", "same": true}], "http_status": 200}]', 41, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8459-7008-9899-2622578519e0', 'invoices', '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "initech"}', NULL, 'delivered', 1, '2027-01-10 07:25:12.944209+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:02.929595+00', '2027-01-10 07:25:02.948953+00', NULL, '[{"at_ms": 1799565902949, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 0}]', 43, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8465-79bf-bcf2-936f51b581ad', 'hooks/invoices', '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "initech", "outboxd-original": "01a2fe7c-8459-7008-9899-2622578519e0", "outboxd-stable-id": "01a2fe7c-8451-8bf2-aad8-494ecf67e689"}', NULL, 'delivered', 1, '2027-01-10 07:25:12.954469+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:02.929595+00', '2027-01-10 07:25:02.957561+00', NULL, '[{"at_ms": 1799565902958, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 0}]', 44, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-83b9-7a6b-ac5f-b2f4848e8e11', 'crm/events', '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2fe7c-83a5-7629-b2df-460721a486c0", "outboxd-stable-id": "01a2fe7c-839e-81b7-9885-c038498cd6ab"}', NULL, 'processing', 1, '2027-01-10 07:25:13.386347+00', 'c5ad1a2a-22b5-4cc1-8397-0134b8c6de8c', 0, NULL, NULL, NULL, '2027-01-10 07:25:02.750858+00', NULL, NULL, '[]', 40, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8402-7516-bf55-c5ace1f69893', 'orders', '{"name": "cancelled-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'cancelled', '{}', NULL, 'processing', 1, '2027-01-10 07:25:13.386347+00', '455a1216-8287-4fd6-ae3a-4297c2c32841', 0, NULL, NULL, NULL, '2027-01-10 07:25:02.842499+00', NULL, NULL, '[]', 42, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8470-7042-8a8b-e5075715a444', 'hooks/@endpoints', '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ep_01a2fe7c5e6e717a898a9c9506262eee', '{"tenant": "initech", "outboxd-via": "01a2fe7c-8465-79bf-bcf2-936f51b581ad", "outboxd-topic": "invoices", "outboxd-tenant": "initech", "outboxd-original": "01a2fe7c-8459-7008-9899-2622578519e0", "outboxd-stable-id": "01a2fe7c-8451-8bf2-aad8-494ecf67e689"}', NULL, 'processing', 1, '2027-01-10 07:25:13.386347+00', 'df02a655-c3b4-4d34-b527-8b3072ee5542', 0, NULL, NULL, NULL, '2027-01-10 07:25:02.929595+00', NULL, NULL, '[]', 45, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-84b1-7e29-a383-933233cdc350', 'payments', '{"name": "in-doubt",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'processing', 1, '2027-01-10 07:25:13.386347+00', '8a2662cf-27c8-4989-aaad-e495542acc48', 0, NULL, NULL, NULL, '2027-01-10 07:25:03.019736+00', NULL, NULL, '[]', 46, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8860-707f-a971-46da734688f5', 'ledger', '{"name": "run-5",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'run', '{}', NULL, 'processing', 1, '2027-01-10 07:25:13.978691+00', '3b1434b9-b037-4ffe-996f-40be798d7912', 0, NULL, NULL, NULL, '2027-01-10 07:25:03.956654+00', NULL, NULL, '[]', 51, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8860-773b-98c4-25d8c5a34717', 'ledger', '{"name": "run-6",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'run', '{}', NULL, 'processing', 1, '2027-01-10 07:25:13.978691+00', '3b1434b9-b037-4ffe-996f-40be798d7912', 0, NULL, NULL, NULL, '2027-01-10 07:25:03.956654+00', NULL, NULL, '[]', 52, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8860-7db6-872e-89bea0af726b', 'ledger', '{"name": "run-7",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'run', '{}', NULL, 'processing', 1, '2027-01-10 07:25:13.978691+00', '3b1434b9-b037-4ffe-996f-40be798d7912', 0, NULL, NULL, NULL, '2027-01-10 07:25:03.956654+00', NULL, NULL, '[]', 53, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-885b-7e49-bb1e-f5c33292733c', 'ledger', '{"name": "run-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'run', '{}', NULL, 'delivered', 1, '2027-01-10 07:25:13.978691+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:03.956654+00', '2027-01-10 07:25:03.987845+00', NULL, '[{"at_ms": 1799565903988, "digest": "258273d8d8ced4194767a3c20b9f670702e154ae4de6427c64977adfc2d0091b", "result": "delivered", "attempt": 1, "took_ms": 5, "response": "status 200 for run-1", "exchanges": [{"ms": 1, "to": "POST http://receiver.invalid/ledger", "same": true}], "http_status": 200}]', 47, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-885e-7989-967b-25a831c27dfa', 'ledger', '{"name": "run-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'run', '{}', NULL, 'delivered', 1, '2027-01-10 07:25:13.978691+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:03.956654+00', '2027-01-10 07:25:03.993461+00', NULL, '[{"at_ms": 1799565903993, "digest": "258273d8d8ced4194767a3c20b9f670702e154ae4de6427c64977adfc2d0091b", "result": "delivered", "attempt": 1, "took_ms": 2, "response": "status 200 for run-2", "exchanges": [{"ms": 1, "to": "POST http://receiver.invalid/ledger", "same": true}], "http_status": 200}]', 48, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-885f-71c7-8112-f9fb9c9a0ab7', 'ledger', '{"name": "run-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'run', '{}', NULL, 'delivered', 1, '2027-01-10 07:25:13.978691+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:03.956654+00', '2027-01-10 07:25:03.999172+00', NULL, '[{"at_ms": 1799565903999, "digest": "258273d8d8ced4194767a3c20b9f670702e154ae4de6427c64977adfc2d0091b", "result": "delivered", "attempt": 1, "took_ms": 2, "response": "status 200 for run-3", "exchanges": [{"ms": 1, "to": "POST http://receiver.invalid/ledger", "same": true}], "http_status": 200}]', 49, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-885f-788f-8c94-7caa4912676a', 'ledger', '{"name": "run-4",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'run', '{}', NULL, 'delivered', 1, '2027-01-10 07:25:13.978691+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:03.956654+00', '2027-01-10 07:25:04.005343+00', NULL, '[{"at_ms": 1799565904005, "digest": "258273d8d8ced4194767a3c20b9f670702e154ae4de6427c64977adfc2d0091b", "result": "delivered", "attempt": 1, "took_ms": 3, "response": "status 200 for run-4", "exchanges": [{"ms": 1, "to": "POST http://receiver.invalid/ledger", "same": true}], "http_status": 200}]', 50, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8861-73cf-b166-e1951004d9dd', 'ledger', '{"name": "run-8",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'run', '{}', NULL, 'processing', 1, '2027-01-10 07:25:13.978691+00', '3b1434b9-b037-4ffe-996f-40be798d7912', 0, NULL, NULL, NULL, '2027-01-10 07:25:03.956654+00', NULL, NULL, '[]', 54, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8861-7992-942a-decd1c4dfbc6', 'ledger', '{"name": "run-9",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'run', '{}', NULL, 'processing', 1, '2027-01-10 07:25:13.978691+00', '3b1434b9-b037-4ffe-996f-40be798d7912', 0, NULL, NULL, NULL, '2027-01-10 07:25:03.956654+00', NULL, NULL, '[]', 55, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8a4e-7f26-a0d2-37c0f5281fec', 'orders', '{"name": "waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'customer-7', '{"region": "Zürich"}', NULL, 'pending', 0, '2027-01-10 07:25:04.456953+00', NULL, 0, NULL, NULL, '2126-12-17 07:25:04.456953+00', '2027-01-10 07:25:04.456953+00', NULL, NULL, '[]', 56, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8a9a-74d9-802a-df0777b889b5', 'orders', '{"name": "delayed",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'pending', 0, '2126-12-17 07:25:04.532301+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:04.532301+00', NULL, NULL, '[]', 57, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8ae4-733b-873b-406130496aad', 'reports', '{"name": "paused",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'pending', 0, '2027-01-10 07:25:04.6061+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:04.6061+00', NULL, NULL, '[]', 58, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8b30-73aa-be21-6bc8ae48b175', 'ledger', '{"name": "blocked-4",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'pending', 0, '2027-01-10 07:25:04.682172+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:04.682172+00', NULL, NULL, '[]', 59, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8b7c-717d-aace-fac0c52f182c', 'ledger', '{"name": "waiting-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'waiting', '{}', NULL, 'pending', 0, '2027-01-10 07:25:04.758037+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:04.758037+00', NULL, NULL, '[]', 60, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8b7e-7533-965f-b4c14cb09612', 'ledger', '{"name": "waiting-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'waiting', '{}', NULL, 'pending', 0, '2027-01-10 07:25:04.758037+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:04.758037+00', NULL, NULL, '[]', 61, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8b7e-7b81-97b2-12583fde4d01', 'ledger', '{"name": "waiting-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'waiting', '{}', NULL, 'pending', 0, '2027-01-10 07:25:04.758037+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:04.758037+00', NULL, NULL, '[]', 62, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8bc8-7d48-999a-50c9f2e8ed75', 'quotas', '{"name": "throttled-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'throttled', '{}', NULL, 'pending', 0, '2027-01-10 07:25:04.834749+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:04.834749+00', NULL, NULL, '[]', 63, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8c14-7483-bb9d-26f694005776', 'events', '{"name": "copy-waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'pending', 0, '2027-01-10 07:25:04.91021+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:04.91021+00', NULL, NULL, '[]', 64, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8c61-7615-be15-0a86ab214ab4', 'invoices', '{"name": "webhook-waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "acme"}', NULL, 'pending', 0, '2027-01-10 07:25:04.987265+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:04.987265+00', NULL, NULL, '[]', 65, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8d53-730a-a7f8-c9bc93baa3fa', 'orders', '"base64:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8gISIjJCUmJygpKissLS4vMDEyMzQ1Njc4OTo7PD0+P0BBQkNERUZHSElKS0xNTk9QUVJTVFVWV1hZWltcXV5fYGFiY2RlZmdoaWprbG1ub3BxcnN0dXZ3eHl6e3x9fn+AgYKDhIWGh4iJiouMjY6PkJGSk5SVlpeYmZqbnJ2en6ChoqOkpaanqKmqq6ytrq+wsbKztLW2t7i5uru8vb6/wMHCw8TFxsfIycrLzM3Oz9DR0tPU1dbX2Nna29zd3t/g4eLj5OXm5+jp6uvs7e7v8PHy8/T19vf4+fr7/P3+/w=="', NULL, '{"outboxd-content-type": "application/x-protobuf"}', NULL, 'pending', 0, '2027-01-10 07:25:05.22688+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:05.22688+00', NULL, NULL, '[]', 67, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8df4-768b-8297-431b321a3de5', 'orders', '{"name": "replacement",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'cart-1', '{"outboxd-replace-key": "cart-1"}', NULL, 'pending', 0, '2027-01-10 07:25:05.305617+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:05.385891+00', NULL, NULL, '[]', 69, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8e53-76c4-84a5-eeec5061381a', 'reports', '{"name": "replaced-after-the-upgrade",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'report-1', '{"outboxd-replace-key": "report-1"}', NULL, 'pending', 0, '2027-01-10 07:25:05.481259+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:05.481072+00', NULL, NULL, '[]', 70, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fe7c-8eae-7179-bf0b-1ac16f197648', 'invoices', '{"name": "webhook-filtered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "initech"}', NULL, 'pending', 0, '2027-01-10 07:25:05.576048+00', NULL, 0, NULL, NULL, NULL, '2027-01-10 07:25:05.576048+00', NULL, NULL, '[]', 71, NULL);

INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this outbox belongs to the environment "production"', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'a relay has seen this subscriber lately: {"subscriber":{"name":"crm","topics":"events","order":"none","former_name":null},"seen_ms":1799565895313}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'a relay has seen this subscriber lately: {"subscriber":{"name":"hooks","topics":"invoices","order":"none","former_name":null},"seen_ms":1799565895313}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'a relay has seen this subscriber lately: {"subscriber":{"name":"lake","topics":"events","order":"block","former_name":null},"seen_ms":1799565895313}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'the IDs of ticks are derived from: "01a2fe7c-66d7-7051-98e8-024527dee9af"', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this plugin version has delivered: {"plugin":"ticks","number":1,"id":"7737447efe14be366c129072cb3707a937e511e3b338d380f8b6b19ecc6094f7"}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this plugin version has delivered: {"plugin":"orders","number":1,"id":"f0391ecab8ebdc2d2b5aa4be8e95acb5a68f895fb1243680f8e4fba47596ef18"}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this plugin version has delivered: {"plugin":"lake","number":1,"id":"a6657bf4a158147c79f818ad4d69ec46d9e1c6dab86c4a933715f803ca6277a8"}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this plugin version has delivered: {"plugin":"crm","number":1,"id":"a7a6bc39eb6b5a4c8f0e98696773800246149f14f41d1e21d6daeb442a1e6867"}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this plugin version has delivered: {"plugin":"hooks","number":1,"id":"81931c548fb227af208d0eb324b2783cf979114cc25fbda8ae79a4987e49e607"}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('reports', '', '2027-01-10 07:25:02.483417+00');
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this plugin version has delivered: {"plugin":"ledger","number":1,"id":"c7b597b05a586260d30c4d1d72fb35db13f8f7aafb3cd4497aebb08ef590187f"}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('orders', '01a2fe7c-8402-7516-bf55-c5ace1f69893', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('orders', '01a2fe7c-8cad-75ec-af5f-b10ecb420c86 deleted', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('orders', '01a2fe7c-8402-7516-bf55-c5ace1f69893 cancelled series', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('orders', '01a2fe7c-8da4-70d5-bd15-0b8a3dbf8e16 deleted', NULL);

INSERT INTO public.outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at, config, notified_failing_since, sealed, sealed_key, is_sealed) VALUES ('ep_01a2fe7c5e2c71f5b87c1712883b8cc5', 'globex', 1, 'http://receiver.invalid/globex', '{*}', '{}', '', NULL, NULL, 'disabled', '2027-01-10 07:24:53.453247+00', 'unpaid', NULL, NULL, 2, '2027-01-10 07:24:53.178076+00', '2027-01-10 07:24:53.453247+00', NULL, NULL, 'rQo0jHreZuVfVk9SBVnvA+9PclQMMYyTOqbDzzWKp2yhOBTHa/XZ5fRY6uGeWAnzfXeH5xUvOeJFvznGjxmNAhQ6rbEQn+R8MGa2mWuS3zNlHILCa0SAga/VkolYibLavYONwaNv+3E1OS5ISjvrUcrnCKFfjq8OcBsPlG7NlSCYWSvgKzSpYz/FSP7dztpyin/FyTlLsyQFwrYK9Ge+nl9KyKHa3Cyb8GAx2bKtGiPd6ZEVASAPf6G65XMXHuaa7scNQ6AdKLEvQy30sxTLZBK5o9K/2DdzZ00GSqNN4L1Cb/zw+PmygPuCYgVlao9YpkNxH420Lw==', 'fe7cf0cba09f', true);
INSERT INTO public.outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at, config, notified_failing_since, sealed, sealed_key, is_sealed) VALUES ('ep_01a2fe7c5e6e717a898a9c9506262eee', 'initech', 1, 'http://receiver.invalid/initech', '{*}', '{}', '', NULL, NULL, 'enabled', NULL, NULL, NULL, NULL, 2, '2027-01-10 07:24:53.240214+00', '2027-01-10 07:24:53.573901+00', '{"filter": {"payload.name": "webhook-in-flight"}, "format": "payload"}', NULL, 'rdkyFAUBAaP3bxjXxl/DiSpisrvsPUPBCwojEBYh/fiw4oykfiIQQj+oXCiZwPKFbSAVhtiuZBGYRZNsblIhPdi7D8X71Hy32O9wdrPRZAod+zFZBog32FRQ1FiLI2hx4Qx411tNkO41iH2bbtsW7//sol0Mq5rda1s0YexKu061TF1jw6RGB2qXR4GJl3Hs70HqbDI848SFCzFYyrMPXneKaJ512sMl8x+L0VCglnLGKBqYWpH/5UF1lFCXB0kSzyarVhWYXJEdNgplqC3V1Cj1MbLiJQHed0RH6Qugls/WKer6KC1mVhg01fpGbw65Fwqctbwptqim', 'fe7cf0cba09f', true);
INSERT INTO public.outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at, config, notified_failing_since, sealed, sealed_key, is_sealed) VALUES ('ep_01a2fe7c5de874e49fbd5bbfd70e288f', 'acme', 1, 'http://receiver.invalid/acme', '{invoices}', '{"x-plan": "[secret]"}', '', NULL, '2027-01-11 07:24:53.343+00', 'enabled', NULL, NULL, '2027-01-10 07:25:01.992414+00', 'responded with 500: status 500 for webhook-retrying', 1, '2027-01-10 07:24:53.111879+00', '2027-01-10 07:24:53.347743+00', NULL, NULL, '2tptOzaxAuejflrTgOwY+yqpfPwi3++mTHSRmVDO9e1AFqXnPHhhv11N8Z6XiMLbajcOpdVHqkazf4ckiAA7ADPt9dx6DfUrwnGL60v6FObUS/WYWp+QJbINrf4iNAHbRayzHNZBauSAxE49JASBmf1uxkOaUKevDTCPxjAVlUSNonc5RSQoNez9pqXgVjOUGNzluN/L3JyIQkBT67wkY+9G2Yjrnsc3qtnNio61oYQ17t/0vy4n82jUwb23dV2NlbGgLGdgo+0zLAbXjpTSs20TazR743G4Y+gdfCV70oTBgSgHLEEH7TiMk5ZOZOrWpGaCHWJzEoy64aheLDYY0hLrlZExHgr04/bdFnkKzmnqDBLPOGwRmRUi+2gATo822ycmQgpzP4Htd7nQd9zB', 'fe7cf0cba09f', true);

INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2fe7c-5d9b-71fe-b205-ae6ee353a928', '2027-01-10 07:24:53.028699+00', 'operator@laptop', 'command', 'stamp', 'environment "production"', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2fe7c-5de8-74e4-9fbd-5bc0376152f2', '2027-01-10 07:24:53.111879+00', 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2fe7c5de874e49fbd5bbfd70e288f" of tenant "acme"', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2fe7c-5e2d-776e-93b3-21c8b4c6b834', '2027-01-10 07:24:53.178076+00', 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2fe7c5e2c71f5b87c1712883b8cc5" of tenant "globex"', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2fe7c-5e6e-717a-898a-9c96a3528222', '2027-01-10 07:24:53.240214+00', 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2fe7c5e6e717a898a9c9506262eee" of tenant "initech"', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2fe7c-5ede-742b-8a81-5cd915d084e5', '2027-01-10 07:24:53.347743+00', 'operator@laptop', 'command', 'rotate-endpoint', 'endpoint "ep_01a2fe7c5de874e49fbd5bbfd70e288f" of tenant "acme": grace period of 86400 s', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2fe7c-5f49-7749-8b6b-593307b338f6', '2027-01-10 07:24:53.453247+00', 'operator@laptop', 'command', 'disable-endpoint', 'endpoint "ep_01a2fe7c5e2c71f5b87c1712883b8cc5" of tenant "globex": "unpaid"', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2fe7c-5fbd-713e-b3c3-8654aceddcb2', '2027-01-10 07:24:53.573901+00', 'operator@laptop', 'command', 'update-endpoint', 'endpoint "ep_01a2fe7c5e6e717a898a9c9506262eee" of tenant "initech": config', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2fe7c-8244-71c6-b721-20a146b9f112', '2027-01-10 07:25:02.405342+00', 'operator@laptop', 'command', 'discard', '01a2fe7c-7af5-7902-8e12-3e38a16f82c6', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2fe7c-8291-72dd-88eb-c558a449c148', '2027-01-10 07:25:02.481792+00', 'operator@laptop', 'command', 'pause', 'topic "reports"', 1);

INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('ledger', 'Zoë', '01a2fe7c-7c28-7831-afd6-7501d772d965', '2027-01-10 07:25:00.883825+00', 0, '{}', 0, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('ledger', 'retrying', '01a2fe7c-7cbf-7893-a4f5-3d53b463c18e', '2027-01-10 07:25:01.005641+00', 1, '{}', 0, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('quotas', 'throttled', NULL, '2027-01-10 07:26:01.114108+00', 0, '{}', 5, 'retry-after');
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('lake/events', 'ordered', '01a2fe7c-7e1c-779a-a500-67ac0192e9ad', '2027-01-10 07:25:01.357096+00', 1, '{}', 0, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('hooks/@endpoints', 'ep_01a2fe7c5e6e717a898a9c9506262eee', '01a2fe7c-8470-7042-8a8b-e5075715a444', '2027-01-10 07:25:02.96688+00', 0, '{01a2fe7c-8470-7042-8a8b-e5075715a444}', 0, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('ledger', 'in-flight', '01a2fe7c-8352-7e7f-909a-323711267e2e', '2027-01-10 07:25:02.683832+00', 1, '{}', 0, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('ledger', 'run', '01a2fe7c-8860-707f-a971-46da734688f5', '2027-01-10 07:25:03.978691+00', 0, '{01a2fe7c-8860-773b-98c4-25d8c5a34717,01a2fe7c-8860-7db6-872e-89bea0af726b,01a2fe7c-8861-73cf-b166-e1951004d9dd,01a2fe7c-8861-7992-942a-decd1c4dfbc6}', 0, NULL);

INSERT INTO public.outbox_limits (name, revision, relay_shares) VALUES ('bank', 7, '{"last_start_us":1799565903039998,"handed_over_us":0,"relays":[{"relay":10809950544424885463,"slots":1,"wanted_slots":1,"wants_starts":false,"served_us":1799565903039998,"plugins":[],"renewed_us":1799565904105479,"expires_us":1799565914105479}]}');

INSERT INTO public.outbox_replacements (topic, replace_key, message_id, spared_id, first_at, due_at, is_forced) VALUES ('orders', 'cart-1', '01a2fe7c-8df4-768b-8297-431b321a3de5', NULL, '2027-01-10 07:25:05.305617+00', '2027-01-10 07:25:05.305617+00', false);
INSERT INTO public.outbox_replacements (topic, replace_key, message_id, spared_id, first_at, due_at, is_forced) VALUES ('reports', 'report-1', '01a2fe7c-8e53-76c4-84a5-eeec5061381a', NULL, '2027-01-10 07:25:05.481259+00', '2027-01-10 07:25:05.481259+00', false);

INSERT INTO public.outbox_schedules (name, timetable, since_ms, last_tick_ms) VALUES ('ticks', '* * * * * (UTC)', 1799565895388, 1799565900000);

INSERT INTO public.outbox_sleepers (relay, until) VALUES ('4d2d1359-e467-4ba2-b1f5-4761a57f71b9', '2027-01-10 07:25:15.387318+00');

INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (9, 9, '2027-01-10 07:24:52.710917+00');

SELECT pg_catalog.setval('public.outbox_asleep', 1799565915387, true);

SELECT pg_catalog.setval('public.outbox_seq', 71, true);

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
    ADD CONSTRAINT outboxd_row CHECK (public.outbox_is_valid(topic, state, (attempts)::bigint, (lapses)::bigint, headers, history)) NOT VALID;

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

CREATE CONSTRAINT TRIGGER outboxd_alone AFTER INSERT ON public.outbox DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN (public.outbox_is_first()) EXECUTE FUNCTION public.outbox_alone();

CREATE CONSTRAINT TRIGGER outboxd_wake AFTER INSERT ON public.outbox DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN (public.outbox_should_wake(new.available_at, 'public.outbox_asleep'::regclass)) EXECUTE FUNCTION public.outbox_wake();

GRANT USAGE ON SEQUENCE public.outbox_seq TO PUBLIC;

GRANT SELECT ON SEQUENCE public.outbox_asleep TO PUBLIC;

GRANT SELECT ON TABLE public.outbox_endpoint_deliveries TO PUBLIC;
