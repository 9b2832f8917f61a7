-- Cancels the messages of a topic and key, and their copies for subscribers and endpoints. Counts those that were never
-- attempted, those that were, and those that are in flight.
create or replace function {cancel}(topic text, key text, out cancelled integer, out attempted integer, out in_flight integer)
language plpgsql volatile
set enable_seqscan = off
set jit = off
as $outboxd_body$
#variable_conflict use_column
declare
    is_own boolean := {require_own}({cancel_literal});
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
        from (select old_topic union select * from {copy_topics}(array[old_topic, '@endpoints'])) as t (topic)
        cross join lateral (select t.topic <> old_topic and t.topic like '%/@endpoints' as is_for_endpoints) as kind
        cross join lateral (
            select w.id, w.headers
            from {table} as w
            where not kind.is_for_endpoints and w.topic = t.topic and w.key = old_key and w.state in ('pending', 'held')
            union all
            select p.id, p.headers
            from {table} as p
            where not kind.is_for_endpoints and p.topic = t.topic and p.key = old_key and p.state = 'processing'
                and p.available_at <= {lease_horizon}
            union all
            select e.id, e.headers
            from (
                select l.id, l.headers from {table} as l where l.topic = t.topic and l.state in ('pending', 'processing')
                union all
                select h.id, h.headers from {table} as h where h.topic = t.topic and h.state = 'held'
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
            perform from {table} as l where l.id = any (ids) and l.state not in ('processing', 'delivered') order by l.id for update;
            if (select count(*) from {table} as m where m.id = any (ids)) < cardinality(ids) then
                raise no_data_found;
            end if;
        exception when no_data_found then
            continue;
        end;
        select * into cancelled, attempted, in_flight from {withdraw}(topics, ids);
        -- A follow-up's key has at most 255 bytes.
        insert into {control} (topic, key)
        select old_topic, r.key
        from unnest(topics, ids, originals, series) as n (topic, id, original, series)
        cross join lateral (
            select n.original || ' copied' where length(n.original) = 36
            union all
            select n.series || ' ' || old_key || ' series'
            where length(n.series) = 36
                and octet_length(old_key) <= 255
                and (select 1 from {control} as c where c.topic = n.topic and c.key = n.id::text) is not null
        ) as r (key)
        order by r.key
        on conflict do nothing;
        return;
    end loop;
    raise exception 'key % is replaced faster than it can be cancelled', quote_literal(old_key) using errcode = 'serialization_failure';
end
$outboxd_body$;

-- Cancels one message, or its copies if it was copied already. A copy also has a stable ID, in a header.
create or replace function {cancel_id}(id uuid, out cancelled integer, out attempted integer, out in_flight integer)
language plpgsql volatile
set enable_seqscan = off
set jit = off
as $outboxd_body$
#variable_conflict use_column
declare
    is_own boolean := {require_own}({cancel_id_literal});
    old_id alias for $1;
    old_topic text;
    old_state text;
    topics text[];
    ids uuid[];
begin
    if old_id is null then
        raise exception 'cancel needs a message ID' using errcode = 'null_value_not_allowed';
    end if;
    select m.topic, m.state into old_topic, old_state from {table} as m where m.id = old_id;
    if old_state in ('pending', 'processing', 'held') then
        select array[old_topic], array[old_id] into topics, ids;
    elsif old_state is distinct from 'dead' then
        select array_agg(t.topic), array_agg(c.id) into topics, ids
        from {copy_topics}(case when old_topic is not null then array[old_topic, '@endpoints'] end) as t (topic)
        cross join lateral (
            select l.id, l.headers from {table} as l where l.topic = t.topic and l.state in ('pending', 'processing')
            union all
            select h.id, h.headers from {table} as h where h.topic = t.topic and h.state = 'held'
        ) as c
        where old_id::text in (c.headers ->> 'outboxd-original', c.headers ->> 'outboxd-via', c.headers ->> 'outboxd-stable-id');
    end if;
    select * into cancelled, attempted, in_flight from {withdraw}(topics, ids);
    if old_state = 'delivered' and ids is not null then
        insert into {control} (topic, key) values (old_topic, old_id || ' copied') on conflict do nothing;
    end if;
end
$outboxd_body$;

-- Publishes a message that supersedes the earlier ones with its topic and replace key, and returns its ID. The key defaults to
-- the replace key. tests/fakes/src/memory/cancel.rs explains the rules.
create or replace function {replace}(
    topic text,
    replace_key text,
    payload json,
    key text default null,
    headers jsonb default '{}',
    delay interval default null,
    max_wait interval default null,
    expires interval default null,
    dedup_key text default null
) returns uuid
language plpgsql volatile
as $outboxd_body$
#variable_conflict use_column
declare
    is_own boolean := {require_own}({replace_literal});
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
    insert into {replacements} as r (topic, replace_key)
    values (new_topic, new_replace_key)
    on conflict (topic, replace_key) do update set is_forced = r.is_forced
    returning r.* into old;

    select case when m.state in ('processing', 'delivered') then 'started' when m.attempts > 0 or m.state = 'dead' then 'failed' else 'new' end
    into last_state from {table} as m where m.id = old.message_id;
    select case when m.state in ('processing', 'delivered') then 'started' when m.attempts > 0 or m.state = 'dead' then 'failed' else 'new' end
    into spared_state from {table} as m where m.id = old.spared_id;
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
    new_id := {publish}(
        new_topic, new_payload, coalesce(new_key, new_replace_key),
        coalesce(new_headers, '{}') || jsonb_build_object('outboxd-replace-key', new_replace_key), null,
        make_interval(secs => extract(epoch from new_due_at) - extract(epoch from now())), new_expires
    );
    update {replacements} as r
    set message_id = new_id, spared_id = new_spared_id, first_at = new_first_at, due_at = new_due_at, is_forced = new_is_forced
    where r.topic = new_topic and r.replace_key = new_replace_key;
    if new_spared_id = old.message_id then
        insert into {control} (topic, key) values (new_topic, new_spared_id || ' spared') on conflict do nothing;
    end if;
    superseded := array[old.message_id, case when spared_state = 'failed' then old.spared_id end];
    superseded := array_remove(array_remove(superseded, null), new_spared_id);
    if superseded <> '{}' then
        perform {withdraw}(array_fill(new_topic, array[cardinality(superseded)]), superseded);
    end if;
    return new_id;
end
$outboxd_body$;
