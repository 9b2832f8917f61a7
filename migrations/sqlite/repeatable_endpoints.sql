drop table if exists {endpoint_call};

-- Applications manage endpoints by inserting here, and the trigger takes the row out again: see 0006_producers_and_schedules.sql.
-- The defaults are what `returning` reports. A default cannot contain a query, so the secret's digits are spelled out.
create table if not exists {endpoint_call} (
    action,
    tenant text,
    id not null on conflict replace default (
        'ep_' || printf('%012x', {now_ms}) || '7' || substr(lower(hex(randomblob(10))), 2)
    ),
    url,
    topics,
    headers,
    secret not null on conflict replace default ('whsec_' || {random_base64}),
    grace_ms,
    reason,
    config,
    message_id not null default (
        substr(printf('%012x', {now_ms}), 1, 8)
        || '-' || substr(printf('%012x', {now_ms}), 9, 4)
        || '-7' || substr(lower(hex(randomblob(2))), 2)
        || '-' || substr('89ab', 1 + (random() & 3), 1) || substr(lower(hex(randomblob(2))), 2)
        || '-' || lower(hex(randomblob(6)))
    ),
    slot integer primary key default 0
) without rowid;

-- It checks the rules of host/core/src/endpoint_rules.rs, and then runs the action.
create trigger {endpoint_call_trigger} after insert on {endpoint_call_unqualified}
begin /* outboxd revision 7 */
    delete from {endpoint_call_unqualified};
    select raise(abort, 'invalid endpoint action: use add, update, configure, rotate, disable, enable, delete or test')
    where (new.action in ('add', 'update', 'configure', 'rotate', 'disable', 'enable', 'delete', 'test')) is not 1;
    select raise(abort, 'endpoint not found: the tenant has none with this ID')
    where new.action <> 'add' and not exists (select 1 from {endpoints_unqualified} where id = new.id and tenant = new.tenant);
    select raise(abort, 'invalid endpoint tenant: use 1 to 255 bytes without control characters')
    where new.action = 'add' and (
        typeof(new.tenant) = 'text'
        and length(cast(new.tenant as blob)) between 1 and 255
        and instr(new.tenant, char(0)) = 0
        and new.tenant not glob '*[' || char(1) || '-' || char(31, 127) || ']*'
    ) is not 1;
    select raise(abort, 'invalid endpoint URL: use http(s)://host[:port]/path in at most 2048 ASCII characters, without spaces, user or fragment')
    from (
        select substr(authority, 1, host_end) as host, substr(authority, host_end + 1) as port
        from (
            select authority, case when authority glob '[[]*' then instr(authority, ']') else instr(authority || ':', ':') - 1 end as host_end
            from (
                select substr(rest, 1, instr(rest, '/') - 1) as authority
                from (select replace(substr(new.url, instr(new.url, '://') + 3), '?', '/') || '/' as rest)
            )
        )
    )
    where (new.action = 'add' or new.url is not null) and (
        typeof(new.url) = 'text'
        and length(new.url) <= 2048
        and instr(new.url, char(0)) = 0
        and (new.url glob 'http://*' or new.url glob 'https://*')
        and new.url not glob '*[^!"$-~]*'
        and (
            (host <> '' and host not glob '*[^A-Za-z0-9._-]*')
            or (host glob '[[]?*]' and substr(host, 2, length(host) - 2) not glob '*[^0-9A-Fa-f:.]*')
        )
        and (port = '' or (port glob ':[1-9]*' and port not glob ':*[^0-9]*' and cast(substr(port, 2) as integer) <= 65535))
    ) is not 1;
    -- Older versions of SQLite end a JSON string at an escaped NUL. Django's parser would misread a backslash in a string.
    select raise(abort, 'invalid endpoint topics: list 1 to 100 patterns of 1 to 255 bytes, with "*" only at the end, as in "orders.*"')
    where case
        when new.topics is null then 0
        when typeof(new.topics) <> 'text' or not json_valid(new.topics) then 1
        else json_array_length(new.topics) not between 1 and 100 or instr(replace(new.topics, char(92, 92), ''), char(92) || 'u0000') or exists (
            select 1
            from json_each(new.topics) as t
            where t.type <> 'text'
                or length(cast(t.value as blob)) not between 1 and 255
                or t.value glob '*[*]?*'
                or t.value glob '*[' || char(1) || '-' || char(31, 127) || ']*'
        )
    end;
    select raise(abort, 'invalid endpoint headers: use an object of at most 20 names such as x-api-key, with ASCII strings of at most 16 KiB in total')
    where case
        when new.headers is null then 0
        when typeof(new.headers) <> 'text' or not json_valid(new.headers) then 1
        else json_type(new.headers) <> 'object' or instr(replace(new.headers, char(92, 92), ''), char(92) || 'u0000') or (
            select count(*) > 20 or total(length(h.key) + length(h.value)) > 16384 or max(
                length(h.key) not between 1 and 100
                or h.key glob '*[^A-Za-z0-9_-]*'
                or h.type <> 'text'
                or h.value glob '*[^ -~]*'
            )
            from json_each(new.headers) as h
        )
    end;
    select raise(abort, 'invalid endpoint headers: remove those that outboxd sets, such as webhook-*, proxy-*, content-type, host and connection')
    from json_each(new.headers) as h
    where lower(h.key) glob 'webhook-*' or lower(h.key) glob 'proxy-*' or lower(h.key) in ({reserved_headers});
    select raise(abort, 'invalid endpoint URL or header: "[secret]" only stands for the value that is stored in its place; pass the full value')
    where instr(replace(lower(new.url), '%5bsecret%5d', '[secret]'), '[secret]')
        and not exists (select 1 from {endpoints_unqualified} where id = new.id and url = new.url)
        or exists (
            select 1
            from json_each(new.headers) as h
            where instr(replace(lower(h.value), '%5bsecret%5d', '[secret]'), '[secret]') and not exists (
                select 1
                from {endpoints_unqualified} as e, json_each(e.headers) as stored
                where e.id = new.id and stored.key = h.key and stored.value = h.value
            )
        );
    -- Whoever may edit the URL may be unable to see the headers, and must not get them through another server.
    select raise(abort, 'invalid endpoint URL: it leads to another server, so enter the headers again, or remove them')
    from (
        select headers, lower(replace(replace(url, '://', ':'), '?', '/')) || '/' as old_url,
            lower(replace(replace(new.url, '://', ':'), '?', '/')) || '/' as new_url
        from {endpoints_unqualified}
        where new.action = 'update' and id = new.id
    ) as e
    where substr(old_url, 1, instr(old_url, '/')) <> substr(new_url, 1, instr(new_url, '/')) and exists (
        select 1
        from json_each(coalesce(new.headers, e.headers)) as h
        where new.headers is null or instr(replace(lower(h.value), '%5bsecret%5d', '[secret]'), '[secret]')
    );
    -- The rules of host/core/src/endpoint_config.rs.
    select raise(abort, 'invalid endpoint action: only configure takes a config')
    where new.action <> 'configure' and new.config is not null;
    select raise(abort, 'invalid endpoint config: use a JSON object of at most 32 KiB, with only the keys "filter" and "format"')
    where case
        when new.action <> 'configure' then 0
        when typeof(new.config) <> 'text' or not json_valid(new.config) then 1
        else json_type(new.config) <> 'object'
            or length(cast(new.config as blob)) > 32768
            or exists (select 1 from json_each(new.config) as c where c.key not in ('filter', 'format'))
    end;
    select raise(abort, 'invalid endpoint format: use a name of 1 to 64 letters, digits, ".", "_" and "-"')
    from json_each(new.config) as c
    where c.key = 'format'
        and c.type <> 'null'
        and (c.type <> 'text' or length(c.value) not between 1 and 64 or c.value glob '*[^A-Za-z0-9._-]*');
    select raise(abort, 'invalid endpoint filter: use an object of at most 10 fields, with names such as "payload.region"')
    where json_type(new.config, '$.filter') not in ('null', 'object') or (
        select count(*) > 10 or max(
            length(f.key) > 255
            or f.key not glob 'payload.*'
            or f.key || '.' glob '*..*'
            or f.key glob '*[^A-Za-z0-9._-]*'
        )
        from json_each(json_extract(new.config, '$.filter')) as f
    );
    select raise(abort, 'invalid endpoint filter: give each field a value, a list of values, or a range of numbers as in {"min": 1, "max": 9}')
    from json_each(json_extract(new.config, '$.filter')) as f
    where case f.type
        when 'array' then (select count(*) = 0 or max(v.type in ('null', 'array', 'object')) from json_each(f.value) as v)
        when 'object' then (
            select count(*) = 0 or max(b.key not in ('min', 'max') or b.type not in ('integer', 'real')) from json_each(f.value) as b
        )
        else f.type = 'null'
    end;
    select raise(abort, 'invalid endpoint filter: use at most 100 values in total')
    where (
        select total(case f.type when 'array' then json_array_length(f.value) else 1 end) > 100
        from json_each(json_extract(new.config, '$.filter')) as f
    );
    select raise(abort, 'invalid endpoint secret: use 8 to 255 ASCII characters, without spaces around them')
    where (
        typeof(new.secret) = 'text'
        and length(new.secret) between 8 and 255
        and instr(new.secret, char(0)) = 0
        and new.secret not glob '*[^ -~]*'
        and new.secret = trim(new.secret)
    ) is not 1;
    select raise(abort, 'invalid endpoint secret: only base64 may follow whsec_')
    where new.secret glob 'whsec_whsec_*' or new.secret glob 'whsec_*[^A-Za-z0-9+/=_-]*';
    select raise(abort, 'invalid endpoint grace period: use 0 to 30 days')
    where new.grace_ms not between 0 and 2592000000;
    select raise(abort, 'the tenant already has 100 endpoints, which is the limit; delete one first')
    where new.action = 'add' and (select count(*) from {endpoints_unqualified} where tenant = new.tenant) >= 100;
    select raise(abort, 'the endpoint is disabled; enable it before you send a test event')
    from {endpoints_unqualified}
    where new.action = 'test' and id = new.id and state = 'disabled';

    insert into {endpoints_unqualified} (id, tenant, slot, url, topics, headers, secret)
    select new.id, new.tenant, free.slot, new.url, coalesce(new.topics, '["*"]'), coalesce(new.headers, '{}'), new.secret
    from (
        select 1 as slot
        union select slot + 1 from {endpoints_unqualified} where tenant = new.tenant
        except select slot from {endpoints_unqualified} where tenant = new.tenant
        order by 1
        limit 1
    ) as free
    where new.action = 'add';
    -- With a new URL, new topics or a new config, the endpoint has not failed yet.
    update {endpoints_unqualified}
    set failing_since = case when state = 'enabled' then null else failing_since end,
        last_error = case when state = 'enabled' then null else last_error end,
        revision = revision + 1
    where id = new.id and case new.action
        when 'update' then url <> new.url or json(topics) <> json(new.topics)
        when 'configure' then coalesce(config, '{}') <> new.config
    end;
    update {endpoints_unqualified}
    set config = new.config, updated_at = {now_ms}
    where new.action = 'configure' and id = new.id and coalesce(config, '{}') <> new.config;
    -- A sealed value's mask keeps that value.
    update {endpoints_unqualified}
    set is_sealed = is_sealed and new.url is null and new.headers is null,
        url = coalesce(new.url, url),
        topics = coalesce(new.topics, topics),
        headers = coalesce(new.headers, headers),
        updated_at = {now_ms}
    where new.action = 'update' and id = new.id;
    -- Earlier secrets keep their grace periods, unless this one is 0. Passing the current secret changes nothing.
    update {endpoints_unqualified}
    set older_secrets = (
            select nullif(json_group_array(json(entry)), '[]')
            from (
                select json_object('secret', previous_secret, 'expires_at_ms', previous_secret_expires_at) as entry
                union all select s.value from json_each(older_secrets) as s
            )
            where coalesce(new.grace_ms, 1) + 0 > 0 and json_extract(entry, '$.expires_at_ms') > {now_ms}
        ),
        previous_secret = secret,
        previous_secret_expires_at = {now_ms} + cast(coalesce(new.grace_ms, 86400000) as integer),
        secret = new.secret,
        updated_at = {now_ms}
    where new.action = 'rotate' and id = new.id and secret <> new.secret;
    select raise(abort, 'invalid endpoint rotation: 10 old secrets still sign; wait until one expires, or expire them all now')
    from {endpoints_unqualified}
    where new.action = 'rotate' and id = new.id and json_array_length(older_secrets) >= 10;
    update {endpoints_unqualified}
    set state = 'disabled',
        disabled_at = {now_ms},
        disabled_reason = substr(coalesce(new.reason, 'manual'), 1, 255),
        revision = revision + 1,
        updated_at = {now_ms}
    where new.action = 'disable' and id = new.id and state = 'enabled';
    update {endpoints_unqualified}
    set state = 'enabled', disabled_at = null, disabled_reason = null, failing_since = null, last_error = null,
        revision = revision + 1, updated_at = {now_ms}
    where new.action = 'enable' and id = new.id and (state = 'disabled' or failing_since is not null);
    delete from {endpoints_unqualified} where new.action = 'delete' and id = new.id;
    insert into {table_unqualified} (id, topic, payload, headers)
    select
        new.message_id,
        'outboxd.endpoint.test',
        json_object('type', 'outboxd.endpoint.test', 'data', json_object('endpoint_id', new.id)),
        json_object('outboxd-tenant', new.tenant, 'outboxd-endpoint', new.id)
    where new.action = 'test';
end;
