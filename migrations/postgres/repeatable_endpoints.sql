-- Internal. Applies host/core/src/endpoint_rules.rs to the arguments that are not null.
create or replace function {endpoint_check}(url text, topics text[], headers jsonb, secret text) returns void
language plpgsql stable
as $outboxd_body$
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
        select from jsonb_each(headers) as h where h.key collate "C" ~* '^(webhook|proxy)-' or lower(h.key collate "C") in ({reserved_headers})
    ) then
        problem := 'headers: remove those that outboxd sets, such as webhook-*, proxy-*, content-type, host and connection';
    elsif length(secret) not between 8 and 255 or secret collate "C" ~ '[^ -~]|^ | $' then
        problem := 'secret: use 8 to 255 ASCII characters, without spaces around them';
    elsif secret collate "C" ~ '^whsec_(whsec_|.*[^A-Za-z0-9+/=_-])' then
        problem := 'secret: only base64 may follow whsec_';
    end if;
    if problem is not null then
        raise exception 'invalid endpoint %', problem using errcode = 'invalid_parameter_value';
    end if;
end
$outboxd_body$;

-- Internal. 24 random bytes. gen_random_uuid() is the only cryptographic source without an extension, and has 122 random bits.
create or replace function {endpoint_new_secret}() returns text
language sql volatile
as $outboxd_body$
    select 'whsec_' || encode(substr(sha256(uuid_send(gen_random_uuid()) || uuid_send(gen_random_uuid())), 1, 24), 'base64')
$outboxd_body$;

-- Internal. Locks a tenant's endpoint and returns its state. Another tenant's endpoint is not found.
create or replace function {endpoint_lock}(tenant text, id text) returns text
language plpgsql volatile
as $outboxd_body$
declare
    old_state text;
begin
    select e.state into old_state from {endpoints} as e where e.id = $2 and e.tenant = $1 for no key update;
    if not found then
        raise exception 'endpoint not found: the tenant has none with this ID' using errcode = 'no_data_found';
    end if;
    return old_state;
end
$outboxd_body$;

-- Adds an endpoint, and returns its ID and secret. Null means all topics, no extra headers and a generated secret.
create or replace function {endpoint_add}(
    tenant text,
    url text,
    topics text[] default null,
    headers jsonb default null,
    out id text,
    inout secret text default null
)
language plpgsql volatile
as $outboxd_body$
#variable_conflict use_column
declare
    is_own boolean := {require_own}({endpoint_add_literal});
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
    perform {endpoint_check}(coalesce(new_url, ''), new_topics, new_headers, new_secret);
    if concat(new_url, new_headers) ~* '[[]secret]|%5bsecret%5d' then
        raise exception 'invalid endpoint URL or header: "[secret]" only stands for the value that is stored in its place; pass the full value'
            using errcode = 'invalid_parameter_value';
    end if;
    new_id := 'ep_' || replace({new_id}()::text, '-', '');
    new_secret := coalesce(new_secret, {endpoint_new_secret}());
    -- Another transaction may take a slot first.
    for free_slot in
        select generate_series(1, 100) except select e.slot from {endpoints} as e where e.tenant = new_tenant order by 1
    loop
        insert into {endpoints} (id, tenant, slot, url, topics, headers, secret)
        values (new_id, new_tenant, free_slot, new_url, coalesce(new_topics, '{*}'), coalesce(new_headers, '{}'), new_secret)
        on conflict (tenant, slot) do nothing;
        if found then
            return;
        end if;
    end loop;
    raise exception 'the tenant already has 100 endpoints, which is the limit; delete one first' using errcode = 'program_limit_exceeded';
end
$outboxd_body$;

-- Changes what is not null. A sealed value's mask keeps that value. With a new URL or new topics, the endpoint has not failed yet.
create or replace function {endpoint_update}(
    tenant text,
    id text,
    url text default null,
    topics text[] default null,
    headers jsonb default null
) returns void
language plpgsql volatile
as $outboxd_body$
declare
    is_own boolean := {require_own}({endpoint_update_literal});
    is_changed boolean;
    has_stray_mask boolean;
    moves_headers boolean;
begin
    perform {endpoint_lock}($1, $2);
    perform {endpoint_check}($3, $4, $5, null);
    select
        (e.url <> $3 or e.topics <> $4) is true,
        e.url <> $3 and $3 ~* '[[]secret]|%5bsecret%5d' or exists (
            select from jsonb_each_text($5) as h where h.value ~* '[[]secret]|%5bsecret%5d' and e.headers ->> h.key is distinct from h.value
        ),
        lower(substring(e.url from '^[^/]*//[^/?]*') collate "C") <> lower(substring($3 from '^[^/]*//[^/?]*') collate "C") and exists (
            select from jsonb_each_text(coalesce($5, e.headers)) as h where $5 is null or h.value ~* '[[]secret]|%5bsecret%5d'
        )
    into is_changed, has_stray_mask, moves_headers
    from {endpoints} as e
    where e.id = $2;
    if has_stray_mask then
        raise exception 'invalid endpoint URL or header: "[secret]" only stands for the value that is stored in its place; pass the full value'
            using errcode = 'invalid_parameter_value';
    elsif moves_headers then
        -- Whoever may edit the URL may be unable to see the headers, and must not get them through another server.
        raise exception 'invalid endpoint URL: it leads to another server, so enter the headers again, or remove them'
            using errcode = 'invalid_parameter_value';
    end if;
    update {endpoints} as e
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
$outboxd_body$;

-- Replaces the filter and the format, which follow the rules of host/core/src/endpoint_config.rs.
create or replace function {endpoint_configure}(tenant text, id text, config jsonb) returns void
language plpgsql volatile
as $outboxd_body$
declare
    is_own boolean := {require_own}({endpoint_configure_literal});
    filter_fields jsonb := coalesce(nullif($3 -> 'filter', 'null'), '{}');
    format_name jsonb := nullif($3 -> 'format', 'null');
    problem text;
begin
    perform {endpoint_lock}($1, $2);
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
    update {endpoints} as e
    set failing_since = case when e.state = 'enabled' then null else e.failing_since end,
        last_error = case when e.state = 'enabled' then null else e.last_error end,
        revision = e.revision + 1,
        config = $3,
        updated_at = now()
    where e.id = $2
        and coalesce(e.config, '{}') <> $3;
end
$outboxd_body$;

-- Replaces the secret and returns the new one. The old one signs too during the grace period, 24 hours by default. Earlier
-- ones keep theirs, unless it is 0. Passing the current secret changes nothing, so it is safe to retry.
create or replace function {endpoint_rotate}(tenant text, id text, grace interval default null, secret text default null) returns text
language plpgsql volatile
as $outboxd_body$
declare
    is_own boolean := {require_own}({endpoint_rotate_literal});
    new_secret text := coalesce($4, {endpoint_new_secret}());
    still_signing jsonb;
begin
    perform {endpoint_lock}($1, $2);
    perform {endpoint_check}(null, null, null, new_secret);
    if $3 not between interval '0' and interval '30 days' then
        raise exception 'invalid endpoint grace period: use 0 to 30 days' using errcode = 'invalid_parameter_value';
    end if;
    select jsonb_agg(s.entry order by s.number) into still_signing
    from {endpoints} as e
    cross join jsonb_array_elements(
        jsonb_build_object('secret', e.previous_secret, 'expires_at_ms', floor(extract(epoch from e.previous_secret_expires_at) * 1000))
        || coalesce(e.older_secrets, '[]')
    ) with ordinality as s (entry, number)
    where e.id = $2
        and e.secret <> new_secret
        and $3 is distinct from interval '0'
        and (s.entry ->> 'expires_at_ms')::bigint > extract(epoch from statement_timestamp()) * 1000;
    if jsonb_array_length(still_signing) >= 10 then
        raise exception 'invalid endpoint rotation: 10 old secrets still sign; wait until one expires, or expire them all now'
            using errcode = 'invalid_parameter_value';
    end if;
    update {endpoints} as e
    set older_secrets = still_signing,
        previous_secret = e.secret,
        previous_secret_expires_at = statement_timestamp() + coalesce($3, interval '24 hours'),
        secret = new_secret,
        updated_at = now()
    where e.id = $2
        and e.secret <> new_secret;
    return new_secret;
end
$outboxd_body$;

create or replace function {endpoint_disable}(tenant text, id text, reason text default null) returns void
language plpgsql volatile
as $outboxd_body$
declare
    is_own boolean := {require_own}({endpoint_disable_literal});
begin
    perform {endpoint_lock}($1, $2);
    update {endpoints} as e
    set state = 'disabled', disabled_at = now(), disabled_reason = left(coalesce($3, 'manual'), 255), revision = e.revision + 1, updated_at = now()
    where e.id = $2
        and e.state = 'enabled';
end
$outboxd_body$;

create or replace function {endpoint_enable}(tenant text, id text) returns void
language plpgsql volatile
as $outboxd_body$
declare
    is_own boolean := {require_own}({endpoint_enable_literal});
begin
    perform {endpoint_lock}($1, $2);
    update {endpoints} as e
    set state = 'enabled', disabled_at = null, disabled_reason = null, failing_since = null, last_error = null,
        revision = e.revision + 1, updated_at = now()
    where e.id = $2
        and (e.state = 'disabled' or e.failing_since is not null);
end
$outboxd_body$;

create or replace function {endpoint_delete}(tenant text, id text) returns void
language plpgsql volatile
as $outboxd_body$
declare
    is_own boolean := {require_own}({endpoint_delete_literal});
begin
    perform {endpoint_lock}($1, $2);
    delete from {endpoints} as e where e.id = $2;
end
$outboxd_body$;

-- Publishes a test event for this endpoint alone, and returns its message ID.
create or replace function {endpoint_test}(tenant text, id text) returns uuid
language plpgsql volatile
as $outboxd_body$
declare
    is_own boolean := {require_own}({endpoint_test_literal});
    message_id uuid := {new_id}();
begin
    if {endpoint_lock}($1, $2) = 'disabled' then
        raise exception 'the endpoint is disabled; enable it before you send a test event' using errcode = 'object_not_in_prerequisite_state';
    end if;
    insert into {table} (id, topic, payload, headers)
    values (
        message_id, 'outboxd.endpoint.test', ('{"type":"outboxd.endpoint.test","data":{"endpoint_id":' || to_json($2) || '}}')::json,
        jsonb_build_object('outboxd-tenant', $1, 'outboxd-endpoint', $2)
    );
    return message_id;
end
$outboxd_body$;

-- Internal. The view's query, which the planner inlines. A view on the table itself would keep anybody from altering or dropping
-- the table, and would read it with its owner's privileges.
create or replace function {endpoint_copies}() returns table (
    endpoint_id text, tenant text, id text, message_id text, topic text, status text, attempts bigint, created_at timestamptz,
    last_attempt_at timestamptz, next_attempt_at timestamptz, http_status integer, response text, reason text, error text
)
language sql stable
as $outboxd_body$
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
    from {table} as m
    where m.topic like '%/@endpoints'
$outboxd_body$;

create or replace view {endpoint_deliveries} as
select * from {endpoint_copies}() where {require_own}({endpoint_copies_literal}, {endpoint_copies_literal}::regproc);

-- Reading it still needs the privilege to read the outbox.
grant select on {endpoint_deliveries} to public;

comment on view {endpoint_deliveries} is 'outboxd revision 7';
