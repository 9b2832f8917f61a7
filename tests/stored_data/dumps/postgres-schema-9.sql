-- Written by 2d3d8c29. Don't edit this file: see ../README.md.
-- sent /acme webhook-delivered 01a2fb0d-aa2a-7c00-9eba-d9504bc9cc04
-- sent /acme webhook-retrying 01a2fb0d-ad50-75a2-9762-77ee775d8a2f
-- sent /crm copy-dead 01a2fb0d-a431-8d6d-b7e4-a1e4701330a3
-- sent /crm copy-in-flight 01a2fb0d-b930-8205-9f36-d9f3aa06dded
-- sent /crm copy-ordered-1 01a2fb0d-a5a1-8bae-bec6-fec22653ec4a
-- sent /crm copy-ordered-2 01a2fb0d-a5a1-89a3-8eee-562af169b2e2
-- sent /crm copy-retrying 01a2fb0d-a431-88b1-a6b7-dd3be8d24d31
-- sent /initech webhook-in-flight 01a2fb0d-bb3e-7ebc-84f4-3bd4fb6e360d
-- sent /lake copy-dead 01a2fb0d-a431-8273-a6e9-3b3c679a474a
-- sent /lake copy-in-flight 01a2fb0d-b930-8169-a93f-e7388166235b
-- sent /lake copy-ordered-1 01a2fb0d-a5a1-8eb7-bba7-7517cd9720e8
-- sent /lake copy-retrying 01a2fb0d-a431-8965-8b0e-bb0aee36fd4f
-- sent /ledger blocked-1 01a2fb0d-9c9d-771f-b104-c0d66c7e2bd7
-- sent /ledger in-flight-1 01a2fb0d-b86f-710e-8dd5-837ce9a84194
-- sent /ledger retrying-1 01a2fb0d-9eaf-7225-ae66-1887d74f5389
-- sent /ledger run-1 01a2fb0d-bf23-7313-9463-d1c9495e37e1
-- sent /ledger run-2 01a2fb0d-bf29-7d33-b407-2efd53221d05
-- sent /ledger run-3 01a2fb0d-bf2a-79bb-8e7f-04e34a32990a
-- sent /ledger run-4 01a2fb0d-bf2b-778d-9eb7-3b307e5d5827
-- sent /ledger run-5 01a2fb0d-bf2c-7649-8dc2-2d5c891b9ddc
-- sent /orders cancelled-in-flight 01a2fb0d-b9f8-799a-ae1b-01dcccf7e285
-- sent /orders dead 01a2fb0d-97b4-79f0-b72a-8b39ea9793b6
-- sent /orders delivered 01a2fb0d-9566-7e6e-8e40-c372635de89f
-- sent /orders discarded 01a2fb0d-97be-7f8d-9c3f-d2ebe4c9ff44
-- sent /orders in-flight 01a2fb0d-b725-7dae-b688-87966d8e19b5
-- sent /orders retrying 01a2fb0d-97ad-72cd-b224-c751942741e3
-- sent /payments in-doubt 01a2fb0d-bc46-7f8d-b787-4f1c75e43d43
-- sent /payments recorded 01a2fb0d-afd5-79cb-aa6f-0f2ee0c376fa
-- sent /quotas throttled-1 01a2fb0d-a0d9-7a39-aee3-dfe3a7bb8161
-- sent /steps/1 checkpoint 01a2fb0d-a7fa-7c04-ac33-dd7f312633f6
-- sent /steps/2 checkpoint 01a2fb0d-a7fa-7c04-ac33-dd7f312633f6-s1
-- sent /ticks unnamed 01a2fb0d-90e0-7be6-85e9-9a37d6541cc3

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

INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-90e0-7be6-85e9-9a37d6541cc3', 'ticks', '{"schedule":"ticks","scheduled_at":"2027-01-09T15:25:00+00:00"}', 'ticks', '{"outboxd-schedule": "ticks", "outboxd-scheduled-at": "2027-01-09T15:25:00+00:00"}', NULL, 'delivered', 1, '2027-01-09 15:25:10.156145+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:00.035329+00', '2027-01-09 15:25:00.301273+00', NULL, '[{"at_ms": 1799508300301, "digest": "cd86673f25ceaa3433c7be096a5be5e51cc38d0e09b93ab25d623b912f11ec78", "result": "delivered", "attempt": 1, "took_ms": 89, "response": "status 200 for unnamed", "exchanges": [{"ms": 28, "to": "POST http://receiver.invalid/ticks", "same": true}], "http_status": 200}]', 1, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-9566-7e6e-8e40-c372635de89f', 'orders', '{"name": "delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', 'order-1', 'delivered', 1, '2027-01-09 15:25:11.300133+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:01.143389+00', '2027-01-09 15:25:01.464323+00', NULL, '[{"at_ms": 1799508301464, "digest": "2cc5623adce5ed794badcf0a713857af896bb7fdb149eecdef3995a928f0d00e", "result": "delivered", "attempt": 1, "took_ms": 116, "response": "status 200 for delivered", "exchanges": [{"ms": 52, "to": "POST http://receiver.invalid/orders", "same": true}], "http_status": 200}]', 2, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-97ad-72cd-b224-c751942741e3', 'orders', '{"name": "retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"region": "Zürich"}', NULL, 'pending', 1, '2027-01-09 15:26:01.907519+00', NULL, 0, 'responded with 500: status 500 for retrying', 'retry', NULL, '2027-01-09 15:25:01.724298+00', NULL, NULL, '[{"wait": {"cause": 1867680388, "delay_ms": 60000, "plain_ms": 60000, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 0}, "at_ms": 1799508301908, "error": "responded with 500: status 500 for retrying", "digest": "2cc5623adce5ed794badcf0a713857af896bb7fdb149eecdef3995a928f0d00e", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/orders", "took_ms": 45, "response": "status 500 for retrying", "exchanges": [{"ms": 32, "to": "POST http://receiver.invalid/orders", "same": true}], "http_status": 500}]', 3, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-97b4-79f0-b72a-8b39ea9793b6', 'orders', '{"name": "dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"region": "Zürich"}', NULL, 'dead', 1, '2027-01-09 15:25:11.805835+00', NULL, 0, 'responded with 410: status 410 for dead', 'cancelled', NULL, '2027-01-09 15:25:01.724298+00', NULL, '2027-01-09 15:25:01.907519+00', '[{"at_ms": 1799508301908, "error": "responded with 410: status 410 for dead", "digest": "2cc5623adce5ed794badcf0a713857af896bb7fdb149eecdef3995a928f0d00e", "reason": "cancelled", "result": "dead", "attempt": 1, "request": "POST http://receiver.invalid/orders", "took_ms": 57, "response": "status 410 for dead", "exchanges": [{"ms": 28, "to": "POST http://receiver.invalid/orders", "same": true}], "http_status": 410}]', 4, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-9ad8-7970-b458-83b5c84780db', 'orders', '{"name": "expired",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'dead', 1, '2027-01-09 15:25:12.834006+00', NULL, 0, 'expired before it could be delivered', 'expired', '2027-01-09 15:25:02.635172+00', '2027-01-09 15:25:02.535172+00', NULL, '2027-01-09 15:25:02.889064+00', '[{"at_ms": 1799508302889, "error": "expired before it could be delivered", "reason": "expired", "result": "dead", "attempt": 1, "took_ms": 0}]', 6, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-9ca7-7f0e-b9de-9e1ea2aed0bf', 'ledger', '{"name": "blocked-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'held', 0, '2027-01-09 15:25:02.993593+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:02.993593+00', NULL, NULL, '[]', 8, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-9ca9-7c9b-9416-2f932b966ab3', 'ledger', '{"name": "blocked-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'held', 0, '2027-01-09 15:25:02.993593+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:02.993593+00', NULL, NULL, '[]', 9, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-9c9d-771f-b104-c0d66c7e2bd7', 'ledger', '{"name": "blocked-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'dead', 1, '2027-01-09 15:25:13.212717+00', NULL, 0, 'responded with 410: status 410 for blocked-1', 'cancelled', NULL, '2027-01-09 15:25:02.993593+00', NULL, '2027-01-09 15:25:03.329933+00', '[{"at_ms": 1799508303330, "error": "responded with 410: status 410 for blocked-1", "digest": "f24a816f8ff3847bd31494b9ae353686a5f8b219052c1099523c674566f41620", "reason": "cancelled", "result": "dead", "attempt": 1, "request": "POST http://receiver.invalid/ledger", "took_ms": 60, "response": "status 410 for blocked-1", "exchanges": [{"ms": 53, "to": "POST http://receiver.invalid/ledger", "same": true}], "http_status": 410}]', 7, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-9eaf-7225-ae66-1887d74f5389', 'ledger', '{"name": "retrying-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'retrying', '{}', NULL, 'pending', 1, '2027-01-09 15:26:03.812469+00', NULL, 0, 'responded with 500: status 500 for retrying-1', 'retry', NULL, '2027-01-09 15:25:03.528848+00', NULL, NULL, '[{"wait": {"cause": 1867680388, "delay_ms": 60000, "plain_ms": 60000, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 0}, "at_ms": 1799508303812, "error": "responded with 500: status 500 for retrying-1", "digest": "f24a816f8ff3847bd31494b9ae353686a5f8b219052c1099523c674566f41620", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/ledger", "took_ms": 79, "response": "status 500 for retrying-1", "carryover": {"probe_due_ms": 15000}, "exchanges": [{"ms": 71, "to": "POST http://receiver.invalid/ledger", "same": true}], "http_status": 500}]', 10, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-9ec7-7041-bdd6-ec3702210b32', 'ledger', '{"name": "retrying-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'retrying', '{}', NULL, 'held', 0, '2027-01-09 15:25:03.832732+00', NULL, 0, 'released because it has to wait for an earlier message of its key', 'interrupted', NULL, '2027-01-09 15:25:03.528848+00', NULL, NULL, '[{"wait": {"cause": 0, "delay_ms": 0, "plain_ms": 0, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 0}, "at_ms": 1799508303833, "error": "released because it has to wait for an earlier message of its key", "reason": "interrupted", "result": "released", "attempt": 1, "took_ms": 0}]', 11, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-97be-7f8d-9c3f-d2ebe4c9ff44', 'orders', '{"name": "discarded",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"region": "Zürich"}', NULL, 'dead', 1, '2027-01-09 15:25:11.805835+00', NULL, 0, 'discarded by an operator', 'discarded', NULL, '2027-01-09 15:25:01.724298+00', NULL, '2027-01-09 15:25:09.117543+00', '[{"at_ms": 1799508301954, "error": "responded with 410: status 410 for discarded", "digest": "2cc5623adce5ed794badcf0a713857af896bb7fdb149eecdef3995a928f0d00e", "reason": "cancelled", "result": "dead", "attempt": 1, "request": "POST http://receiver.invalid/orders", "took_ms": 102, "response": "status 410 for discarded", "exchanges": [{"ms": 35, "to": "POST http://receiver.invalid/orders", "same": true}], "http_status": 410}]', 5, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-a0d9-7a39-aee3-dfe3a7bb8161', 'quotas', '{"name": "throttled-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'throttled', '{}', NULL, 'pending', 1, '2027-01-09 15:26:04.414355+00', NULL, 0, 'responded with 429: status 429 for throttled-1', 'retry', NULL, '2027-01-09 15:25:04.072669+00', NULL, NULL, '[{"wait": {"cause": 1867680388, "delay_ms": 60000, "plain_ms": 60000, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 60000}, "at_ms": 1799508304414, "error": "responded with 429: status 429 for throttled-1", "digest": "38abe28fce273763dd1c5d033db50a742d2ec73e5bb02f322418038e95f86cfe", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/quotas", "took_ms": 86, "response": "status 429 for throttled-1", "exchanges": [{"ms": 66, "to": "POST http://receiver.invalid/quotas", "same": true}], "http_status": 429}]', 12, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-a43b-71a6-87b1-3e9d37e16b1e', 'events', '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'delivered', 1, '2027-01-09 15:25:15.049532+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:04.945115+00', '2027-01-09 15:25:05.117322+00', NULL, '[{"at_ms": 1799508305117, "copies": 2, "result": "delivered", "attempt": 1, "took_ms": 0}]', 13, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-a443-7f8e-be0b-9b0bcf213e1f', 'events', '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'delivered', 1, '2027-01-09 15:25:15.049532+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:04.945115+00', '2027-01-09 15:25:05.117322+00', NULL, '[{"at_ms": 1799508305117, "copies": 2, "result": "delivered", "attempt": 1, "took_ms": 0}]', 14, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-a508-78bd-9cd6-da1ef896b3b9', 'crm/events', '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2fb0d-a43b-71a6-87b1-3e9d37e16b1e", "outboxd-stable-id": "01a2fb0d-a431-88b1-a6b7-dd3be8d24d31"}', NULL, 'pending', 1, '2027-01-09 15:26:05.315036+00', NULL, 0, 'responded with 500: status 500 for copy-retrying', 'retry', NULL, '2027-01-09 15:25:04.945115+00', NULL, NULL, '[{"wait": {"cause": 1867680388, "delay_ms": 60000, "plain_ms": 60000, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 0}, "at_ms": 1799508305315, "error": "responded with 500: status 500 for copy-retrying", "digest": "c836783f41ebd888b2af457199ae1471c3ada2d7bd5dc394fa6379f991161565", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/crm", "took_ms": 40, "response": "status 500 for copy-retrying", "exchanges": [{"ms": 18, "to": "POST http://receiver.invalid/crm", "same": true}], "http_status": 500}]', 15, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-a509-7015-938a-47b0af5b0114', 'crm/events', '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2fb0d-a443-7f8e-be0b-9b0bcf213e1f", "outboxd-stable-id": "01a2fb0d-a431-8d6d-b7e4-a1e4701330a3"}', NULL, 'dead', 1, '2027-01-09 15:25:15.21681+00', NULL, 0, 'responded with 410: status 410 for copy-dead', 'cancelled', NULL, '2027-01-09 15:25:04.945115+00', NULL, '2027-01-09 15:25:05.433604+00', '[{"at_ms": 1799508305434, "error": "responded with 410: status 410 for copy-dead", "digest": "c836783f41ebd888b2af457199ae1471c3ada2d7bd5dc394fa6379f991161565", "reason": "cancelled", "result": "dead", "attempt": 1, "request": "POST http://receiver.invalid/crm", "took_ms": 137, "response": "status 410 for copy-dead", "exchanges": [{"ms": 55, "to": "POST http://receiver.invalid/crm", "same": true}], "http_status": 410}]', 17, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-a509-7041-8094-169e725f55da', 'lake/events', '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2fb0d-a443-7f8e-be0b-9b0bcf213e1f", "outboxd-stable-id": "01a2fb0d-a431-8273-a6e9-3b3c679a474a"}', NULL, 'delivered', 1, '2027-01-09 15:25:15.223103+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:04.945115+00', '2027-01-09 15:25:05.447036+00', NULL, '[{"at_ms": 1799508305447, "digest": "f3c0a818c99a7a148e621a6f445e213c6ed7ca4d4785afe729d274612f6f871a", "result": "delivered", "attempt": 1, "took_ms": 175, "response": "status 200 for copy-dead", "exchanges": [{"ms": 71, "to": "POST http://receiver.invalid/lake", "same": true}], "http_status": 200}]', 18, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-a508-7fc6-8495-cc4f8e45f21e', 'lake/events', '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2fb0d-a43b-71a6-87b1-3e9d37e16b1e", "outboxd-stable-id": "01a2fb0d-a431-8965-8b0e-bb0aee36fd4f"}', NULL, 'delivered', 1, '2027-01-09 15:25:15.223103+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:04.945115+00', '2027-01-09 15:25:05.466701+00', NULL, '[{"at_ms": 1799508305467, "digest": "f3c0a818c99a7a148e621a6f445e213c6ed7ca4d4785afe729d274612f6f871a", "result": "delivered", "attempt": 1, "took_ms": 212, "response": "status 200 for copy-retrying", "exchanges": [{"ms": 89, "to": "POST http://receiver.invalid/lake", "same": true}], "http_status": 200}]', 16, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-a5b1-7439-bb0f-34cce950a350', 'events', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{}', NULL, 'delivered', 1, '2027-01-09 15:25:15.429506+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:05.313023+00', '2027-01-09 15:25:05.51169+00', NULL, '[{"at_ms": 1799508305512, "copies": 2, "result": "delivered", "attempt": 1, "took_ms": 0}]', 19, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-a5b4-7b50-a58d-25a8e1adce38', 'events', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{}', NULL, 'delivered', 1, '2027-01-09 15:25:15.429506+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:05.313023+00', '2027-01-09 15:25:05.615213+00', NULL, '[{"at_ms": 1799508305615, "copies": 2, "result": "delivered", "attempt": 1, "took_ms": 0}]', 20, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-a6d1-79f8-825b-fa2d629d3fa8', 'lake/events', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{"outboxd-original": "01a2fb0d-a5b4-7b50-a58d-25a8e1adce38", "outboxd-stable-id": "01a2fb0d-a5a1-81b5-a773-aa2d5853c6bd"}', NULL, 'held', 0, '2027-01-09 15:25:05.615213+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:05.313023+00', NULL, NULL, '[]', 24, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-a672-7fef-b6de-5c39b09ae2e0', 'crm/events', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{"outboxd-original": "01a2fb0d-a5b1-7439-bb0f-34cce950a350", "outboxd-stable-id": "01a2fb0d-a5a1-8bae-bec6-fec22653ec4a"}', NULL, 'delivered', 1, '2027-01-09 15:25:15.611007+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:05.313023+00', '2027-01-09 15:25:05.784476+00', NULL, '[{"at_ms": 1799508305784, "digest": "c836783f41ebd888b2af457199ae1471c3ada2d7bd5dc394fa6379f991161565", "result": "delivered", "attempt": 1, "took_ms": 81, "response": "status 200 for copy-ordered-1", "exchanges": [{"ms": 54, "to": "POST http://receiver.invalid/crm", "same": true}], "http_status": 200}]', 21, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-a67d-7a8b-83dc-1d588d23578b', 'lake/events', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{"outboxd-original": "01a2fb0d-a5b1-7439-bb0f-34cce950a350", "outboxd-stable-id": "01a2fb0d-a5a1-8eb7-bba7-7517cd9720e8"}', NULL, 'pending', 1, '2027-01-09 15:26:05.784476+00', NULL, 0, 'responded with 500: status 500 for copy-ordered-1', 'retry', NULL, '2027-01-09 15:25:05.313023+00', NULL, NULL, '[{"wait": {"cause": 1867680388, "delay_ms": 60000, "plain_ms": 60000, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 0}, "at_ms": 1799508305784, "error": "responded with 500: status 500 for copy-ordered-1", "digest": "f3c0a818c99a7a148e621a6f445e213c6ed7ca4d4785afe729d274612f6f871a", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/lake", "took_ms": 59, "response": "status 500 for copy-ordered-1", "carryover": {"probe_due_ms": 15000}, "exchanges": [{"ms": 11, "to": "POST http://receiver.invalid/lake", "same": true}], "http_status": 500}]', 22, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-a6d1-76a4-b895-51caf1c5393a', 'crm/events', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{"outboxd-original": "01a2fb0d-a5b4-7b50-a58d-25a8e1adce38", "outboxd-stable-id": "01a2fb0d-a5a1-89a3-8eee-562af169b2e2"}', NULL, 'delivered', 1, '2027-01-09 15:25:15.662961+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:05.313023+00', '2027-01-09 15:25:05.784476+00', NULL, '[{"at_ms": 1799508305784, "digest": "c836783f41ebd888b2af457199ae1471c3ada2d7bd5dc394fa6379f991161565", "result": "delivered", "attempt": 1, "took_ms": 44, "response": "status 200 for copy-ordered-2", "exchanges": [{"ms": 34, "to": "POST http://receiver.invalid/crm", "same": true}], "http_status": 200}]', 23, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-a7fa-7c04-ac33-dd7f312633f6', 'verbs', '{"name": "checkpoint", "do": "steps", "url": "http://receiver.invalid/steps", "topic": "receipts"}', NULL, '{}', NULL, 'pending', 1, '2027-01-09 15:26:06.129795+00', NULL, 0, 'step 2: Ok(Response { status: 500, headers: [("content-length", "25"), ("connection", "close")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })', 'retry', NULL, '2027-01-09 15:25:05.890479+00', NULL, NULL, '[{"wait": {"cause": 1867680388, "delay_ms": 60000, "plain_ms": 60000, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 0}, "at_ms": 1799508306130, "error": "step 2: Ok(Response { status: 500, headers: [(\"content-length\", \"25\"), (\"connection\", \"close\")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })", "digest": "f7eb5706f50c5f1dfea1aec5825b60742829e40758bd0011652df94de9e94f6d", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/steps/2", "took_ms": 98, "response": "status 500 for checkpoint", "exchanges": [{"ms": 26, "to": "POST http://receiver.invalid/steps/1", "status": 200, "response": "status 200 for checkpoint", "response_headers": [["connection", "close"], ["content-length", "25"]]}, {"ms": 14, "to": "POST http://receiver.invalid/steps/2", "same": true, "step": 1}], "http_status": 500}]', 25, '\x0000000163686172676564');
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-aa2a-7c00-9eba-d9504bc9cc04', 'invoices', '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "acme"}', NULL, 'delivered', 1, '2027-01-09 15:25:16.512504+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:06.463476+00', '2027-01-09 15:25:06.523961+00', NULL, '[{"at_ms": 1799508306524, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 0}]', 26, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-aa64-77fc-8c9b-545e1e25ad5c', 'hooks/invoices', '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "acme", "outboxd-original": "01a2fb0d-aa2a-7c00-9eba-d9504bc9cc04", "outboxd-stable-id": "01a2fb0d-aa1f-84a6-b350-8f55c87f6b7c"}', NULL, 'delivered', 1, '2027-01-09 15:25:16.561174+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:06.463476+00', '2027-01-09 15:25:06.584364+00', NULL, '[{"at_ms": 1799508306584, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 10}]', 27, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-aa9b-7796-8ef5-eebb38b6cc56', 'hooks/@endpoints', '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ep_01a2fb0c963776d7a1ddadc0510e5466', '{"tenant": "acme", "outboxd-via": "01a2fb0d-aa64-77fc-8c9b-545e1e25ad5c", "outboxd-topic": "invoices", "outboxd-tenant": "acme", "outboxd-original": "01a2fb0d-aa2a-7c00-9eba-d9504bc9cc04", "outboxd-stable-id": "01a2fb0d-aa1f-84a6-b350-8f55c87f6b7c"}', NULL, 'delivered', 1, '2027-01-09 15:25:16.633884+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:06.463476+00', '2027-01-09 15:25:06.775028+00', NULL, '[{"at_ms": 1799508306775, "digest": "baca400a33c14760c4cabfdb849751c018784d1a5bf9fef2a05161364d655a5f", "result": "delivered", "attempt": 1, "took_ms": 107, "response": "status 200 for webhook-delivered", "exchanges": [{"ms": 62, "to": "POST http://receiver.invalid/acme", "same": true}], "http_status": 200}]', 28, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-ad50-75a2-9762-77ee775d8a2f', 'invoices', '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "acme"}', NULL, 'delivered', 1, '2027-01-09 15:25:17.309481+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:07.273808+00', '2027-01-09 15:25:07.333052+00', NULL, '[{"at_ms": 1799508307333, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 0}]', 29, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-ad85-7981-a814-8656c8dbb1fe', 'hooks/invoices', '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "acme", "outboxd-original": "01a2fb0d-ad50-75a2-9762-77ee775d8a2f", "outboxd-stable-id": "01a2fb0d-ad49-89ce-a36b-e19899dd95e8"}', NULL, 'delivered', 1, '2027-01-09 15:25:17.356417+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:07.273808+00', '2027-01-09 15:25:07.383986+00', NULL, '[{"at_ms": 1799508307384, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 4}]', 30, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-adc2-7c00-947c-37926a2773aa', 'hooks/@endpoints', '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ep_01a2fb0c963776d7a1ddadc0510e5466', '{"tenant": "acme", "outboxd-via": "01a2fb0d-ad85-7981-a814-8656c8dbb1fe", "outboxd-topic": "invoices", "outboxd-tenant": "acme", "outboxd-original": "01a2fb0d-ad50-75a2-9762-77ee775d8a2f", "outboxd-stable-id": "01a2fb0d-ad49-89ce-a36b-e19899dd95e8"}', NULL, 'pending', 1, '2027-01-09 15:26:07.554549+00', NULL, 0, 'responded with 500: status 500 for webhook-retrying', 'retry', NULL, '2027-01-09 15:25:07.273808+00', NULL, NULL, '[{"wait": {"cause": 1780230602, "delay_ms": 60000, "plain_ms": 60000, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 0}, "at_ms": 1799508307555, "error": "responded with 500: status 500 for webhook-retrying", "digest": "baca400a33c14760c4cabfdb849751c018784d1a5bf9fef2a05161364d655a5f", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/acme", "took_ms": 62, "response": "status 500 for webhook-retrying", "exchanges": [{"ms": 19, "to": "POST http://receiver.invalid/acme", "same": true}], "http_status": 500}]', 31, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-aec9-79c2-b6b5-97643bceaa41', 'hooks/invoices', '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "globex", "outboxd-original": "01a2fb0d-ae75-72c5-9fd6-35d349ff5b30", "outboxd-stable-id": "01a2fb0d-ae67-8080-b722-ea67c2710543"}', NULL, 'delivered', 1, '2027-01-09 15:25:17.680983+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:07.559146+00', '2027-01-09 15:25:07.684495+00', NULL, '[{"at_ms": 1799508307684, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 0}]', 33, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-aee5-7a1d-8a64-662723b11883', 'hooks/@endpoints', '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ep_01a2fb0c97497647840008a5df1f49d4', '{"tenant": "globex", "outboxd-via": "01a2fb0d-aec9-79c2-b6b5-97643bceaa41", "outboxd-topic": "invoices", "outboxd-tenant": "globex", "outboxd-original": "01a2fb0d-ae75-72c5-9fd6-35d349ff5b30", "outboxd-stable-id": "01a2fb0d-ae67-8080-b722-ea67c2710543"}', NULL, 'dead', 1, '2027-01-09 15:25:17.747952+00', NULL, 0, 'tenant "globex" has a disabled endpoint, "ep_01a2fb0c97497647840008a5df1f49d4"; enable it, and resend what it missed', 'endpoint-disabled', NULL, '2027-01-09 15:25:07.559146+00', NULL, '2027-01-09 15:25:07.787414+00', '[{"at_ms": 1799508307787, "error": "tenant \"globex\" has a disabled endpoint, \"ep_01a2fb0c97497647840008a5df1f49d4\"; enable it, and resend what it missed", "reason": "endpoint-disabled", "result": "dead", "attempt": 1, "took_ms": 0, "response": "Not sent: the endpoint is disabled"}]', 34, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-b953-734c-8e3f-f820178e12e5', 'lake/events', '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2fb0d-b935-77a1-83c1-032f97d0e2d2", "outboxd-stable-id": "01a2fb0d-b930-8169-a93f-e7388166235b"}', NULL, 'delivered', 1, '2027-01-09 15:25:20.364416+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:10.320223+00', '2027-01-09 15:25:10.403841+00', NULL, '[{"at_ms": 1799508310404, "digest": "f3c0a818c99a7a148e621a6f445e213c6ed7ca4d4785afe729d274612f6f871a", "result": "delivered", "attempt": 1, "took_ms": 13, "response": "status 200 for copy-in-flight", "exchanges": [{"ms": 12, "to": "POST http://receiver.invalid/lake", "same": true}], "http_status": 200}]', 41, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-b953-716c-93ec-d41238fcf4b5', 'crm/events', '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2fb0d-b935-77a1-83c1-032f97d0e2d2", "outboxd-stable-id": "01a2fb0d-b930-8205-9f36-d9f3aa06dded"}', NULL, 'processing', 1, '2027-01-09 15:25:20.63914+00', '3bf32ed8-b750-4ea9-8cb3-a9c3b18d9a31', 0, NULL, NULL, NULL, '2027-01-09 15:25:10.320223+00', NULL, NULL, '[]', 40, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-c437-7bef-9bb2-cd545cac01bb', 'quotas', '{"name": "throttled-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'throttled', '{}', NULL, 'pending', 0, '2027-01-09 15:25:13.134231+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:13.134231+00', NULL, NULL, '[]', 63, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-ae75-72c5-9fd6-35d349ff5b30', 'invoices', '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "globex"}', NULL, 'delivered', 1, '2027-01-09 15:25:17.642835+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:07.559146+00', '2027-01-09 15:25:07.657002+00', NULL, '[{"at_ms": 1799508307657, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 0}]', 32, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-afd5-79cb-aa6f-0f2ee0c376fa', 'payments', '{"name": "recorded",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'dead', 1, '2027-01-09 15:25:17.990736+00', NULL, 0, 'responded with 410: status 410 for recorded', 'cancelled', NULL, '2027-01-09 15:25:07.913196+00', NULL, '2027-01-09 15:25:08.057117+00', '[{"at_ms": 1799508308057, "error": "responded with 410: status 410 for recorded", "digest": "b62463995c43eedeed9e57dbb3ce2a316c6dc3b7c626a32713211d4eaa373c07", "reason": "cancelled", "result": "dead", "attempt": 1, "request": "POST http://receiver.invalid/payments", "took_ms": 53, "response": "status 410 for recorded", "exchanges": [{"ms": 25, "to": "POST http://receiver.invalid/payments", "same": true, "content": {"headers": [["content-type", "application/json"], ["idempotency-key", "01a2fb0d-afd5-79cb-aa6f-0f2ee0c376fa"], ["user-agent", "outboxd-webhook/0.2.0"], ["webhook-id", "01a2fb0d-afd5-79cb-aa6f-0f2ee0c376fa"], ["webhook-timestamp", "1799508308"]], "payload": 1546916635, "body_bytes": 93, "response_headers": [["connection", "close"], ["content-length", "23"]]}}], "http_status": 410}]', 35, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-b935-77a1-83c1-032f97d0e2d2', 'events', '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'delivered', 1, '2027-01-09 15:25:20.345931+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:10.320223+00', '2027-01-09 15:25:10.354756+00', NULL, '[{"at_ms": 1799508310355, "copies": 2, "result": "delivered", "attempt": 1, "took_ms": 3}]', 39, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-b725-7dae-b688-87966d8e19b5', 'orders', '{"name": "in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'processing', 1, '2027-01-09 15:25:20.63914+00', 'fa1efbfc-a1d7-4aff-b084-ea5ad94f56ec', 0, NULL, NULL, NULL, '2027-01-09 15:25:09.787693+00', NULL, NULL, '[]', 36, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-b86f-710e-8dd5-837ce9a84194', 'ledger', '{"name": "in-flight-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'in-flight', '{}', NULL, 'processing', 1, '2027-01-09 15:25:20.63914+00', '346244ed-3b05-4017-9779-7eb9f8405ed8', 0, NULL, NULL, NULL, '2027-01-09 15:25:10.122295+00', NULL, NULL, '[]', 37, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-b9f8-799a-ae1b-01dcccf7e285', 'orders', '{"name": "cancelled-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'cancelled', '{}', NULL, 'processing', 1, '2027-01-09 15:25:20.63914+00', '6f1c73a5-4af1-4bc0-84de-5ecedd97775e', 0, NULL, NULL, NULL, '2027-01-09 15:25:10.510029+00', NULL, NULL, '[]', 42, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-b879-75f8-a46a-b3b85d3dcf12', 'ledger', '{"name": "in-flight-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'in-flight', '{}', NULL, 'held', 0, '2027-01-09 15:25:08.17239+00', NULL, 0, 'released because it has to wait for an earlier message of its key', 'interrupted', NULL, '2027-01-09 15:25:10.122295+00', NULL, NULL, '[{"wait": {"cause": 0, "delay_ms": 0, "plain_ms": 0, "releases": 0, "is_slowed": false, "failing_ms": 0, "earliest_ms": 0}, "at_ms": 1799508311172, "error": "released because it has to wait for an earlier message of its key", "reason": "interrupted", "result": "released", "attempt": 1, "took_ms": 0}]', 38, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-bb3e-7ebc-84f4-3bd4fb6e360d', 'invoices', '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "initech"}', NULL, 'delivered', 1, '2027-01-09 15:25:20.87514+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:10.829728+00', '2027-01-09 15:25:10.884168+00', NULL, '[{"at_ms": 1799508310884, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 0}]', 43, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-bb65-7c39-8ba6-01af283f17ec', 'hooks/invoices', '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "initech", "outboxd-original": "01a2fb0d-bb3e-7ebc-84f4-3bd4fb6e360d", "outboxd-stable-id": "01a2fb0d-bb2d-846f-a577-11c0391752c2"}', NULL, 'delivered', 1, '2027-01-09 15:25:20.894145+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:10.829728+00', '2027-01-09 15:25:10.899536+00', NULL, '[{"at_ms": 1799508310900, "copies": 1, "result": "delivered", "attempt": 1, "took_ms": 0}]', 44, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-bb77-7646-9c94-ea7991675d9a', 'hooks/@endpoints', '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ep_01a2fb0c984b744a9c2c1c40d1673d85', '{"tenant": "initech", "outboxd-via": "01a2fb0d-bb65-7c39-8ba6-01af283f17ec", "outboxd-topic": "invoices", "outboxd-tenant": "initech", "outboxd-original": "01a2fb0d-bb3e-7ebc-84f4-3bd4fb6e360d", "outboxd-stable-id": "01a2fb0d-bb2d-846f-a577-11c0391752c2"}', NULL, 'processing', 1, '2027-01-09 15:25:20.914519+00', '67a37f09-f8c6-41b8-a878-7db4606da105', 0, NULL, NULL, NULL, '2027-01-09 15:25:10.829728+00', NULL, NULL, '[]', 45, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-bc46-7f8d-b787-4f1c75e43d43', 'payments', '{"name": "in-doubt",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'processing', 1, '2027-01-09 15:25:21.137845+00', '352116de-ec05-4fa6-868b-85d360f167ab', 0, NULL, NULL, NULL, '2027-01-09 15:25:11.107662+00', NULL, NULL, '[]', 46, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-bf23-7313-9463-d1c9495e37e1', 'ledger', '{"name": "run-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'run', '{}', NULL, 'delivered', 1, '2027-01-09 15:25:21.871709+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:11.836153+00', '2027-01-09 15:25:11.900085+00', NULL, '[{"at_ms": 1799508311900, "digest": "f24a816f8ff3847bd31494b9ae353686a5f8b219052c1099523c674566f41620", "result": "delivered", "attempt": 1, "took_ms": 20, "response": "status 200 for run-1", "exchanges": [{"ms": 7, "to": "POST http://receiver.invalid/ledger", "same": true}], "http_status": 200}]', 47, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-bf29-7d33-b407-2efd53221d05', 'ledger', '{"name": "run-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'run', '{}', NULL, 'delivered', 1, '2027-01-09 15:25:21.871709+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:11.836153+00', '2027-01-09 15:25:11.923026+00', NULL, '[{"at_ms": 1799508311923, "digest": "f24a816f8ff3847bd31494b9ae353686a5f8b219052c1099523c674566f41620", "result": "delivered", "attempt": 1, "took_ms": 12, "response": "status 200 for run-2", "exchanges": [{"ms": 11, "to": "POST http://receiver.invalid/ledger", "same": true}], "http_status": 200}]', 48, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-bf2a-79bb-8e7f-04e34a32990a', 'ledger', '{"name": "run-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'run', '{}', NULL, 'delivered', 1, '2027-01-09 15:25:21.871709+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:11.836153+00', '2027-01-09 15:25:11.935154+00', NULL, '[{"at_ms": 1799508311935, "digest": "f24a816f8ff3847bd31494b9ae353686a5f8b219052c1099523c674566f41620", "result": "delivered", "attempt": 1, "took_ms": 3, "response": "status 200 for run-3", "exchanges": [{"ms": 2, "to": "POST http://receiver.invalid/ledger", "same": true}], "http_status": 200}]', 49, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-bf2b-778d-9eb7-3b307e5d5827', 'ledger', '{"name": "run-4",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'run', '{}', NULL, 'delivered', 1, '2027-01-09 15:25:21.871709+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:11.836153+00', '2027-01-09 15:25:11.945922+00', NULL, '[{"at_ms": 1799508311946, "digest": "f24a816f8ff3847bd31494b9ae353686a5f8b219052c1099523c674566f41620", "result": "delivered", "attempt": 1, "took_ms": 5, "response": "status 200 for run-4", "exchanges": [{"ms": 5, "to": "POST http://receiver.invalid/ledger", "same": true}], "http_status": 200}]', 50, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-bf2c-7649-8dc2-2d5c891b9ddc', 'ledger', '{"name": "run-5",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'run', '{}', NULL, 'processing', 1, '2027-01-09 15:25:21.95687+00', 'a68d69e4-88d0-4a62-8687-9a17ba3d4f82', 0, NULL, NULL, NULL, '2027-01-09 15:25:11.836153+00', NULL, NULL, '[]', 51, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-bf2c-7b37-9283-020d0debb330', 'ledger', '{"name": "run-6",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'run', '{}', NULL, 'processing', 1, '2027-01-09 15:25:21.95687+00', 'a68d69e4-88d0-4a62-8687-9a17ba3d4f82', 0, NULL, NULL, NULL, '2027-01-09 15:25:11.836153+00', NULL, NULL, '[]', 52, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-bf2d-74bd-bcbb-31562fdd9356', 'ledger', '{"name": "run-7",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'run', '{}', NULL, 'processing', 1, '2027-01-09 15:25:21.95687+00', 'a68d69e4-88d0-4a62-8687-9a17ba3d4f82', 0, NULL, NULL, NULL, '2027-01-09 15:25:11.836153+00', NULL, NULL, '[]', 53, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-bf2d-7727-8558-8c90f8e4e382', 'ledger', '{"name": "run-8",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'run', '{}', NULL, 'processing', 1, '2027-01-09 15:25:21.95687+00', 'a68d69e4-88d0-4a62-8687-9a17ba3d4f82', 0, NULL, NULL, NULL, '2027-01-09 15:25:11.836153+00', NULL, NULL, '[]', 54, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-bf2d-789c-b6d2-2be2e26fec42', 'ledger', '{"name": "run-9",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'run', '{}', NULL, 'processing', 1, '2027-01-09 15:25:21.95687+00', 'a68d69e4-88d0-4a62-8687-9a17ba3d4f82', 0, NULL, NULL, NULL, '2027-01-09 15:25:11.836153+00', NULL, NULL, '[]', 55, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-c1b8-7958-b4b1-abcd1dd74ca7', 'orders', '{"name": "waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'customer-7', '{"region": "Zürich"}', NULL, 'pending', 0, '2027-01-09 15:25:12.490902+00', NULL, 0, NULL, NULL, '2126-12-16 15:25:12.490902+00', '2027-01-09 15:25:12.490902+00', NULL, NULL, '[]', 56, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-c225-7534-ba81-f1bfdf61c86b', 'orders', '{"name": "delayed",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'pending', 0, '2126-12-16 15:25:12.608409+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:12.608409+00', NULL, NULL, '[]', 57, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-c2ae-7f95-902c-f2abb0ab3b4f', 'reports', '{"name": "paused",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'pending', 0, '2027-01-09 15:25:12.746437+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:12.746437+00', NULL, NULL, '[]', 58, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-c348-78f1-827c-3227c9a1d4f0', 'ledger', '{"name": "blocked-4",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'pending', 0, '2027-01-09 15:25:12.891591+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:12.891591+00', NULL, NULL, '[]', 59, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-c3b7-732b-a5b6-08ba94d87847', 'ledger', '{"name": "waiting-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'waiting', '{}', NULL, 'pending', 0, '2027-01-09 15:25:13.011859+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:13.011859+00', NULL, NULL, '[]', 60, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-c3bf-7d37-a08c-20f7493878c2', 'ledger', '{"name": "waiting-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'waiting', '{}', NULL, 'pending', 0, '2027-01-09 15:25:13.011859+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:13.011859+00', NULL, NULL, '[]', 61, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-c3c0-7b33-b5a9-acd58d75456b', 'ledger', '{"name": "waiting-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'waiting', '{}', NULL, 'pending', 0, '2027-01-09 15:25:13.011859+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:13.011859+00', NULL, NULL, '[]', 62, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-c49d-7a3a-89d4-3d3dfa4e1568', 'events', '{"name": "copy-waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'pending', 0, '2027-01-09 15:25:13.236668+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:13.236668+00', NULL, NULL, '[]', 64, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-c537-7733-bb7f-a19b0380b35b', 'invoices', '{"name": "webhook-waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "acme"}', NULL, 'pending', 0, '2027-01-09 15:25:13.386563+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:13.386563+00', NULL, NULL, '[]', 65, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-c708-7b48-ac83-a2606a0ed9d9', 'orders', '"base64:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8gISIjJCUmJygpKissLS4vMDEyMzQ1Njc4OTo7PD0+P0BBQkNERUZHSElKS0xNTk9QUVJTVFVWV1hZWltcXV5fYGFiY2RlZmdoaWprbG1ub3BxcnN0dXZ3eHl6e3x9fn+AgYKDhIWGh4iJiouMjY6PkJGSk5SVlpeYmZqbnJ2en6ChoqOkpaanqKmqq6ytrq+wsbKztLW2t7i5uru8vb6/wMHCw8TFxsfIycrLzM3Oz9DR0tPU1dbX2Nna29zd3t/g4eLj5OXm5+jp6uvs7e7v8PHy8/T19vf4+fr7/P3+/w=="', NULL, '{"outboxd-content-type": "application/x-protobuf"}', NULL, 'pending', 0, '2027-01-09 15:25:13.850067+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:13.850067+00', NULL, NULL, '[]', 67, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-c84c-7ad1-bc0a-20308dcdefec', 'orders', '{"name": "replacement",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'cart-1', '{"outboxd-replace-key": "cart-1"}', NULL, 'pending', 0, '2027-01-09 15:25:13.995703+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:14.167814+00', NULL, NULL, '[]', 69, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-c8d6-7d3c-a5d2-d1f5ae8d8e46', 'reports', '{"name": "replaced-after-the-upgrade",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'report-1', '{"outboxd-replace-key": "report-1"}', NULL, 'pending', 0, '2027-01-09 15:25:14.316873+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:14.315842+00', NULL, NULL, '[]', 70, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2fb0d-c97c-74c9-93e4-a8ec912649bd', 'invoices', '{"name": "webhook-filtered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"tenant": "initech"}', NULL, 'pending', 0, '2027-01-09 15:25:14.482019+00', NULL, 0, NULL, NULL, NULL, '2027-01-09 15:25:14.482019+00', NULL, NULL, '[]', 71, NULL);

INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this outbox belongs to the environment "production"', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'the IDs of ticks are derived from: "01a2fb0c-b29f-7694-9fee-a009d08c2dda"', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this plugin version has delivered: {"plugin":"ticks","number":1,"id":"0b71f26cef5b97832f87c79e5ba427c7b2618ad6b2ca36055063ccce0f2c59be"}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this plugin version has delivered: {"plugin":"orders","number":1,"id":"460c4f932c11d75adff41ba0f5fc3de3f7957047ad8663da595a94f0561a8e7f"}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'a relay has seen this subscriber lately: {"subscriber":{"name":"crm","topics":"events","order":"none","former_name":null},"seen_ms":1799508303129}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'a relay has seen this subscriber lately: {"subscriber":{"name":"hooks","topics":"invoices","order":"none","former_name":null},"seen_ms":1799508303129}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'a relay has seen this subscriber lately: {"subscriber":{"name":"lake","topics":"events","order":"block","former_name":null},"seen_ms":1799508303129}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this plugin version has delivered: {"plugin":"lake","number":1,"id":"b6a4669f35d2a2dd90e774aafefde894e21aa076fbfa9905a6e70b422c265b38"}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this plugin version has delivered: {"plugin":"crm","number":1,"id":"039d8b8fcb3c878fbf557d485065a041c1d83559cbd903c1165aa851f0fd5db2"}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this plugin version has delivered: {"plugin":"hooks","number":1,"id":"6b03378b36ba545e26ee0ed6e876bb8ec46eb1d4462f16387cf095ee531fa9af"}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('reports', '', '2027-01-09 15:25:09.476664+00');
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('', 'this plugin version has delivered: {"plugin":"ledger","number":1,"id":"bec562bebf15aae6e70e07fda11e9a0a994bf14eb6368d35ee279c58acbe27e3"}', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('orders', '01a2fb0d-b9f8-799a-ae1b-01dcccf7e285', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('orders', '01a2fb0d-c5d4-7106-813c-ca8d50294cd5 deleted', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('orders', '01a2fb0d-b9f8-799a-ae1b-01dcccf7e285 cancelled series', NULL);
INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('orders', '01a2fb0d-c7a0-7d74-9917-0bfd5bcd0497 deleted', NULL);

INSERT INTO public.outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at, config, notified_failing_since, sealed, sealed_key, is_sealed) VALUES ('ep_01a2fb0c97497647840008a5df1f49d4', 'globex', 1, 'http://receiver.invalid/globex', '{*}', '{}', '', NULL, NULL, 'disabled', '2027-01-09 15:23:57.116887+00', 'unpaid', NULL, NULL, 2, '2027-01-09 15:23:56.131146+00', '2027-01-09 15:23:57.116887+00', NULL, NULL, 'Iih+TH3as+5tsqVNggQds8PoVktEShlseFZkfLXr5wQz8hEP5JTHzxXG1f+tPkTyqrClHGot4x9Cj7pDt3AGv3lfoO8mvBwGmt50OTLyH2Z2i/yZZPQU1vwO3xOET4sqWhKFcUvAyM2xQ/E7pkxpaFiqrKD2n+hSWQtpy7iQGfKS6qiheaC4sxQteLCPRdPu1GUE99Yb0AXth0oR0kYwZXTZG8JYJIhBZCNHgIW7LYqY4BNm+mKutlP1HPYfn8SxoreCnodp8gy8omXmChpTNpZ7DNBptE6jNoc8OlAuu6uaHSR1NzYXkFDdJFVYCC9iY5772uh68A==', 'fe7cf0cba09f', true);
INSERT INTO public.outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at, config, notified_failing_since, sealed, sealed_key, is_sealed) VALUES ('ep_01a2fb0c984b744a9c2c1c40d1673d85', 'initech', 1, 'http://receiver.invalid/initech', '{*}', '{}', '', NULL, NULL, 'enabled', NULL, NULL, NULL, NULL, 2, '2027-01-09 15:23:56.469076+00', '2027-01-09 15:23:57.524797+00', '{"filter": {"payload.name": "webhook-in-flight"}, "format": "payload"}', NULL, 'BUrX/7b9am4Zs/NQ30yPiCOWqNLCB3Bjm6ngTn6sB+36YGv7uDbQYrG7Ba8z8PeqaOsaSQlrPuWELPMZsWd5Rx3ExsHjfVG2Jy2Ax1bBVsq/vrJXThXJtJS7cpfCL0FXvV6WYK36LktWTkc2spTBIVmLmG0XYAhDxvPglMuL8/N4ScYtiABMFybJUHoOAr8XFqefaEfLi48WMuqr3S2wbwqoREWz9DC0CEIIgyehhr7MTOnY1pjnTRJvqHIZzw9fTJ6VMNFC2TCHxZtXCqS/Uq5DKAHnD8oZlhyLDVyUZb1z4IvgNLX9BuHfBvIoB50cHGYnpJay6WJx', 'fe7cf0cba09f', true);
INSERT INTO public.outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at, config, notified_failing_since, sealed, sealed_key, is_sealed) VALUES ('ep_01a2fb0c963776d7a1ddadc0510e5466', 'acme', 1, 'http://receiver.invalid/acme', '{invoices}', '{"x-plan": "[secret]"}', '', NULL, '2027-01-10 15:23:56.783+00', 'enabled', NULL, NULL, '2027-01-09 15:25:07.537637+00', 'responded with 500: status 500 for webhook-retrying', 1, '2027-01-09 15:23:55.871955+00', '2027-01-09 15:23:56.794885+00', NULL, NULL, '/BL+Flc1QxrFGh5HNiKMPC42yQS/l+7oybK6l1BRs/CLq9wbQNap2ZOElY67ml47GzWBFhYhoA6Q5ImwnXo2e/HS/yq2mHq8TbDvawPaBtVwp67W6/0UMkzcyLnWqQJoOnBHNM3mVGjx0qfQGqNfoUTc7AFLeH0I9P5CykFr3lXTFdSBJruiRST0h/hk4xbKOLUSG+I7P/gHHh+TkVaBNp8mJAdSQ1bb8jkR3RVm25fz6qPdYiXjNW+hqz9pnqjsBAQeSk4Ocw8wzCLTQwrq7fyUvdqdQZvgNOKCfZYqa/ANyiWlWggR+xRBqDYyQHhOGg3icTzbi2CF8hx4GwMsIF1PLWh6F+m6VHz0tRq51CaXrFSzt+Mlgo24+GMSA4DIE1CxEY4kKPD3uBnz3c57', 'fe7cf0cba09f', true);

INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2fb0c-9571-7345-8f9e-bfc40ee2b5c3', '2027-01-09 15:23:55.640505+00', 'operator@laptop', 'command', 'stamp', 'environment "production"', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2fb0c-9637-76d7-a1dd-adc1c21182aa', '2027-01-09 15:23:55.871955+00', 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2fb0c963776d7a1ddadc0510e5466" of tenant "acme"', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2fb0c-9749-7647-8400-08a67c8e02bf', '2027-01-09 15:23:56.131146+00', 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2fb0c97497647840008a5df1f49d4" of tenant "globex"', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2fb0c-984e-7424-8518-4cbea14a2d97', '2027-01-09 15:23:56.469076+00', 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2fb0c984b744a9c2c1c40d1673d85" of tenant "initech"', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2fb0c-99e8-7473-b08d-129d0924db77', '2027-01-09 15:23:56.794885+00', 'operator@laptop', 'command', 'rotate-endpoint', 'endpoint "ep_01a2fb0c963776d7a1ddadc0510e5466" of tenant "acme": grace period of 86400 s', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2fb0c-9b19-7695-bd70-19cfc232271d', '2027-01-09 15:23:57.116887+00', 'operator@laptop', 'command', 'disable-endpoint', 'endpoint "ep_01a2fb0c97497647840008a5df1f49d4" of tenant "globex": "unpaid"', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2fb0c-9cc5-723f-8f88-008c06cf944e', '2027-01-09 15:23:57.524797+00', 'operator@laptop', 'command', 'update-endpoint', 'endpoint "ep_01a2fb0c984b744a9c2c1c40d1673d85" of tenant "initech": config', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2fb0d-b471-77ee-80dc-48c895aeaf0d', '2027-01-09 15:25:09.10866+00', 'operator@laptop', 'command', 'discard', '01a2fb0d-97be-7f8d-9c3f-d2ebe4c9ff44', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2fb0d-b5df-76c7-afe4-1415ff87b523', '2027-01-09 15:25:09.475388+00', 'operator@laptop', 'command', 'pause', 'topic "reports"', 1);

INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('ledger', 'Zoë', '01a2fb0d-9c9d-771f-b104-c0d66c7e2bd7', '2027-01-09 15:25:03.212717+00', 0, '{}', 0, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('ledger', 'retrying', '01a2fb0d-9eaf-7225-ae66-1887d74f5389', '2027-01-09 15:25:03.688808+00', 1, '{}', 0, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('quotas', 'throttled', NULL, '2027-01-09 15:26:04.414355+00', 0, '{}', 5, 'retry-after');
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('lake/events', 'ordered', '01a2fb0d-a67d-7a8b-83dc-1d588d23578b', '2027-01-09 15:25:05.635786+00', 1, '{}', 0, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('hooks/@endpoints', 'ep_01a2fb0c984b744a9c2c1c40d1673d85', '01a2fb0d-bb77-7646-9c94-ea7991675d9a', '2027-01-09 15:25:10.914519+00', 0, '{01a2fb0d-bb77-7646-9c94-ea7991675d9a}', 0, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('ledger', 'in-flight', '01a2fb0d-b86f-710e-8dd5-837ce9a84194', '2027-01-09 15:25:10.16503+00', 1, '{}', 0, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('ledger', 'run', '01a2fb0d-bf2c-7649-8dc2-2d5c891b9ddc', '2027-01-09 15:25:11.945922+00', 0, '{01a2fb0d-bf2c-7b37-9283-020d0debb330,01a2fb0d-bf2d-74bd-bcbb-31562fdd9356,01a2fb0d-bf2d-7727-8558-8c90f8e4e382,01a2fb0d-bf2d-789c-b6d2-2be2e26fec42}', 0, NULL);

INSERT INTO public.outbox_limits (name, revision, relay_shares) VALUES ('bank', 7, '{"last_start_us":1799508311128381,"handed_over_us":0,"relays":[{"relay":12846096098542011889,"slots":1,"wanted_slots":1,"wants_starts":false,"served_us":1799508311128381,"plugins":[],"renewed_us":1799508312235093,"expires_us":1799508322235093}]}');

INSERT INTO public.outbox_replacements (topic, replace_key, message_id, spared_id, first_at, due_at, is_forced) VALUES ('orders', 'cart-1', '01a2fb0d-c84c-7ad1-bc0a-20308dcdefec', NULL, '2027-01-09 15:25:13.995703+00', '2027-01-09 15:25:13.995703+00', false);
INSERT INTO public.outbox_replacements (topic, replace_key, message_id, spared_id, first_at, due_at, is_forced) VALUES ('reports', 'report-1', '01a2fb0d-c8d6-7d3c-a5d2-d1f5ae8d8e46', NULL, '2027-01-09 15:25:14.316873+00', '2027-01-09 15:25:14.316873+00', false);

INSERT INTO public.outbox_schedules (name, timetable, since_ms, last_tick_ms) VALUES ('ticks', '* * * * * (UTC)', 1799508243126, 1799508300000);

INSERT INTO public.outbox_sleepers (relay, until) VALUES ('eaf381ee-5b03-4171-a4f7-617cd40c54c4', '2027-01-09 15:25:27.045556+00');

INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (0, 0, 'orders', '', 0, 0, 1799508301498);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (0, 0, 'ticks', '', 0, 0, 1799508300344);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (0, 1, 'orders', '01a2fb0d-97ad-72cd-b224-c751942741e3', 0, 0, 1799508301942);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (0, 1, 'orders', '01a2fb0d-97b4-79f0-b72a-8b39ea9793b6', 0, 0, 1799508301942);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (0, 1, 'orders', '01a2fb0d-97be-7f8d-9c3f-d2ebe4c9ff44', 0, 0, 1799508301991);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (0, 1, 'orders', '01a2fb0d-9ad8-7970-b458-83b5c84780db', 0, 0, 1799508302922);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29991805, 'orders', '', 1, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29991805, 'orders', '410 from receiver.invalid', 0, 2, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29991805, 'orders', '500 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29991805, 'orders', 'expired: expired before it could be delivered', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29991805, 'ticks', '', 1, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999726, 'orders', '', 1, 0, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999726, 'orders', '410 from receiver.invalid', 0, 2, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999726, 'orders', '500 from receiver.invalid', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999726, 'orders', 'expired: expired before it could be delivered', 0, 1, 0);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999726, 'ticks', '', 1, 0, 0);

INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (9, 9, '2027-01-09 15:23:54.861184+00');

SELECT pg_catalog.setval('public.outbox_asleep', 1799508327046, true);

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
