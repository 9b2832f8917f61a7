drop trigger if exists {cancel_trigger};

-- Cancels the messages of a topic and key, or one message by its ID, and their copies. It deletes those that are
-- waiting, and records each in the control table for the relays to complete: see host/store/src/cancellations.rs.
create trigger {cancel_trigger} after insert on {cancel_unqualified}
begin
    delete from {cancel_unqualified};
    select raise(abort, 'cancel needs a topic and a key, or a message ID alone')
    where (new.topic is null) <> (new.key is null) or (new.topic is null) = (new.id is null);
    delete from {cancelled_unqualified};
    insert into {cancelled_unqualified} (id, outcome)
    select id, case when state = 'processing' then 'in_flight' when attempts > 0 or reason is not null then 'attempted' else 'cancelled' end
    from {table_unqualified}
    where rowid in (
        with all_copy_topics as (
            {topics_of_copies}
        ),
        topics (topic) as (
            select new.topic where new.topic is not null
            union all
            select topic from all_copy_topics where original = new.topic
        ),
        copy_topics (topic) as (
            select topic
            from all_copy_topics
            where new.id is not null
                and coalesce((
                    select o.state = 'delivered' and original in (o.topic, '@endpoints') from {table_unqualified} as o where o.id = lower(new.id)
                ), 1)
            union all
            select topic from all_copy_topics where new.id is null and original = '@endpoints'
        )
        select m.rowid
        from topics as t
        cross join {table_unqualified} as m
        where m.topic = t.topic
            and m.key = new.key
            and m.state in ('pending', 'held')
            and (m.topic = new.topic or json_extract(m.headers, '$."outboxd-original"') is not null)
        union all
        select m.rowid
        from topics as t
        cross join {table_unqualified} as m
        where m.topic = t.topic
            and m.key = new.key
            and m.state in ('pending', 'processing')
            and +m.state = 'processing'
            and m.available_at <= {lease_horizon}
            and (m.topic = new.topic or json_extract(m.headers, '$."outboxd-original"') is not null)
        union all
        select m.rowid from {table_unqualified} as m where m.id = lower(new.id) and m.state not in ('delivered', 'dead')
        union all
        select place
        from (
            select m.rowid as place, m.headers
            from copy_topics as t
            cross join {table_unqualified} as m
            where m.topic = t.topic and m.state in ('pending', 'processing')
            union all
            select m.rowid, m.headers from copy_topics as t cross join {table_unqualified} as m where m.topic = t.topic and m.state = 'held'
        )
        where lower(new.id) in (json_extract(headers, '$."outboxd-original"'), json_extract(headers, '$."outboxd-via"'))
            or lower(new.id) = json_extract(headers, '$."outboxd-stable-id"')
            or json_extract(headers, '$."outboxd-key"') = cast(new.key as text)
                and json_extract(headers, '$."outboxd-topic"') = cast(new.topic as text)
    );
    -- A follow-up's key has at most 255 bytes.
    insert into {control_unqualified} (topic, key)
    select topic, key
    from (
        with found as (
            select
                id, topic, state, json_extract(headers, '$."outboxd-series"') as series,
                case when topic <> new.topic then json_extract(headers, '$."outboxd-original"') end as original
            from {table_unqualified}
            where id in (select id from {cancelled_unqualified})
        )
        select topic, id || iif(state = 'processing', '', ' deleted') as key from found
        union all
        select new.topic, original || ' copied' from found where length(original) = 36
        union all
        select topic, id || ' copied' from {table_unqualified} where id = lower(new.id) and state = 'delivered' and exists (select 1 from found)
        union all
        select new.topic, coalesce(series, original, id) || ' ' || new.key || ' series'
        from found
        where state = 'processing' and length(coalesce(series, original, id)) = 36 and length(cast(new.key as blob)) <= 255
    )
    where true
    on conflict do nothing;
    delete from {table_unqualified} where id in (select id from {cancelled_unqualified} where outcome <> 'in_flight');
    -- A cancelled message must not suppress a new one as its duplicate.
    update {table_unqualified} set dedup_key = null where id in (select id from {cancelled_unqualified}) and +dedup_key is not null;
end;

drop trigger if exists {replace_trigger};

-- Publishes a message that supersedes the earlier ones with its topic and replace key. The key defaults to the replace key.
-- tests/fakes/src/memory/cancel.rs explains the rules.
create trigger {replace_trigger} after insert on {replace_unqualified}
begin
    delete from {replace_unqualified};
    select raise(abort, 'replace needs a topic and a replace key') where coalesce(new.topic, '') = '' or coalesce(new.replace_key, '') = '';
    select raise(abort, 'a replace key cannot be combined with a dedup key; use one of them') where new.dedup_key is not null;
    select raise(abort, 'max_wait is negative') where new.max_wait_ms < 0;
    insert into {replacements_unqualified} (topic, replace_key) values (new.topic, new.replace_key) on conflict do nothing;
    update {replacements_unqualified}
    set last_state = (
            select case when m.state in ('processing', 'delivered') then 'started' when m.attempts > 0 or m.state = 'dead' then 'failed' else 'new' end
            from {table_unqualified} as m
            where m.id = message_id
        ),
        spared_state = (
            select case when m.state in ('processing', 'delivered') then 'started' when m.attempts > 0 or m.state = 'dead' then 'failed' else 'new' end
            from {table_unqualified} as m
            where m.id = spared_id
        ),
        old_spared_id = spared_id
    where topic = new.topic and replace_key = new.replace_key;
    -- From here on, due_at is the current time until it gets its new value.
    update {replacements_unqualified}
    set spared_id = case
            when spared_state = 'new' then spared_id
            when is_forced and due_at <= cast(round((julianday('now') - 2440587.5) * 86400000) as integer) and last_state is not 'failed' then message_id
            when spared_state is not 'failed' then spared_id
        end,
        due_at = cast(round((julianday('now') - 2440587.5) * 86400000) as integer)
    where topic = new.topic and replace_key = new.replace_key;
    update {replacements_unqualified}
    set first_at = due_at
    where topic = new.topic and replace_key = new.replace_key and (last_state is not 'new' or spared_id is message_id);
    update {replacements_unqualified}
    set is_forced = coalesce(first_at + new.max_wait_ms <= due_at + coalesce(new.delay_ms, 0), 0),
        due_at = case
            when first_at + new.max_wait_ms <= due_at + coalesce(new.delay_ms, 0) then first_at + new.max_wait_ms
            when new.delay_ms + 0 > 0 then due_at + new.delay_ms
            else min(first_at, due_at)
        end
    where topic = new.topic and replace_key = new.replace_key;
    insert into {table_unqualified} (topic, key, payload, headers, available_at, expires_at)
    select
        new.topic, coalesce(new.key, new.replace_key), new.payload,
        json_set(coalesce(new.headers, '{}'), '$."outboxd-replace-key"', cast(new.replace_key as text)), due_at,
        cast(round((julianday('now') - 2440587.5) * 86400000) as integer) + new.expires_ms
    from {replacements_unqualified}
    where topic = new.topic and replace_key = new.replace_key;
    -- "insert or ignore" applies inside a trigger too.
    select raise(abort, 'the replacing message is invalid') where changes() = 0;
    insert into {control_unqualified} (topic, key)
    select new.topic, superseded.id || case when m.state not in ('processing', 'delivered') then ' deleted' else '' end
    from (
        select nullif(message_id, spared_id) as id from {replacements_unqualified} where topic = new.topic and replace_key = new.replace_key
        union all
        select old_spared_id from {replacements_unqualified} where topic = new.topic and replace_key = new.replace_key and spared_state = 'failed'
    ) as superseded
    left join {table_unqualified} as m on m.id = superseded.id
    where superseded.id is not null
    union all
    select topic, spared_id || ' spared' from {replacements_unqualified}
    where topic = new.topic and replace_key = new.replace_key and spared_id = message_id
    on conflict do nothing;
    delete from {table_unqualified}
    where id in (
            select nullif(message_id, spared_id) from {replacements_unqualified} where topic = new.topic and replace_key = new.replace_key
            union all
            select old_spared_id from {replacements_unqualified} where topic = new.topic and replace_key = new.replace_key and spared_state = 'failed'
        )
        and state not in ('processing', 'delivered');
    update {replacements_unqualified}
    set message_id = (select id from {table_unqualified} where rowid = last_insert_rowid())
    where topic = new.topic and replace_key = new.replace_key;
end;
