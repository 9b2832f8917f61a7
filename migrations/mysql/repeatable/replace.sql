-- Publishes a message that supersedes the earlier ones with its topic and replace key, and leaves its id in @outbox_id. All
-- arguments after the payload may be null, and the key defaults to the replace key. tests/fakes/src/memory/cancel.rs explains
-- the rules.
create /*M! or replace */ procedure /*!80029 if not exists */ {procedure}(
    new_topic longtext character set utf8mb4,
    new_replace_key longtext character set utf8mb4,
    new_payload longtext character set utf8mb4,
    new_key longtext character set utf8mb4,
    new_headers longtext character set utf8mb4,
    delay_ms bigint,
    max_wait_ms bigint,
    expires_ms bigint
)
comment 'outboxd revision 34'
modifies sql data
sql security invoker
begin
    declare cancelled, attempted, in_flight, missing integer default 0;
    declare row_topic, row_key, series_key varbinary(1001);
    declare last_id, old_spared_id, seen_last_id, seen_spared_id, new_spared_id binary(16);
    declare last_state, spared_state varchar(7);
    declare moment, old_first_at, old_due_at, new_first_at, new_due_at datetime(6);
    declare was_forced, new_is_forced boolean;
    declare candidates cursor for
        select old_spared_id, row_topic, true, null, null
        from dual
        where spared_state = 'failed'
        union all
        select last_id, row_topic, last_state in ('new', 'failed') is true, null, null
        from dual
        where last_id is not null and not last_id <=> new_spared_id;
    declare continue handler for not found begin end;
    {cancel_transaction};
    if not coalesce(length(new_topic) between 1 and 1000 and length(new_replace_key) between 1 and 1000, false) then
        signal sqlstate '22023' set message_text = 'replace needs a topic and a replace key of 1 to 1000 bytes each';
    elseif max_wait_ms < 0 then
        signal sqlstate '22023' set message_text = 'max_wait is negative';
    end if;
    set row_topic = new_topic, row_key = new_replace_key;
    /*M!110602 set statement innodb_snapshot_isolation = off for */
    insert into {replacements} (topic, replace_key) values (row_topic, row_key) on duplicate key update is_forced = is_forced;
    -- Once from the caller's snapshot, and once as it is now.
    select r.message_id, r.spared_id into seen_last_id, seen_spared_id
    from {replacements} as r
    where r.topic = row_topic and r.replace_key = row_key;
    /*M!110602 set statement innodb_snapshot_isolation = off for */
    select r.message_id, r.spared_id, r.first_at, r.due_at, r.is_forced into last_id, old_spared_id, old_first_at, old_due_at, was_forced
    from {replacements} as r
    where r.topic = row_topic and r.replace_key = row_key
    for update;
    -- A message that was published after the snapshot is invisible, and presumably new.
    set last_state = if(last_id is null or last_id <=> seen_last_id, null, 'new'),
        spared_state = if(old_spared_id is null or old_spared_id <=> seen_last_id or old_spared_id <=> seen_spared_id, null, 'new');
    select case when m.state in ('processing', 'delivered') then 'started' when m.attempts > 0 or m.state = 'dead' then 'failed' else 'new' end
    into last_state from {table} as m where m.id = last_id;
    select case when m.state in ('processing', 'delivered') then 'started' when m.attempts > 0 or m.state = 'dead' then 'failed' else 'new' end
    into spared_state from {table} as m where m.id = old_spared_id;
    set moment = utc_timestamp(6);
    set new_spared_id = case
        when spared_state = 'new' then old_spared_id
        when was_forced and old_due_at <= moment and not last_state <=> 'failed' then last_id
        when not spared_state <=> 'failed' then old_spared_id
    end;
    set new_first_at = if(last_state <=> 'new' and not new_spared_id <=> last_id, old_first_at, moment);
    set new_due_at = moment + interval coalesce(delay_ms, 0) * 1000 microsecond;
    set new_is_forced = coalesce(new_first_at + interval max_wait_ms * 1000 microsecond <= new_due_at, false);
    set new_due_at = case
        when new_is_forced then new_first_at + interval max_wait_ms * 1000 microsecond
        when delay_ms > 0 then new_due_at
        else least(new_first_at, moment)
    end;
    -- Publish first: an error does not undo the earlier statements, and the caller may still commit them.
    call {publish_with}(
        new_topic, new_payload, coalesce(new_key, new_replace_key),
        coalesce(json_set(coalesce(new_headers, '{}'), '$."outboxd-replace-key"', new_replace_key), new_headers), null,
        timestampdiff(microsecond, moment, new_due_at) div 1000, expires_ms
    );
    /*M!110602 set statement innodb_snapshot_isolation = off for */
    update {replacements}
    set message_id = unhex(replace(@outbox_id, '-', '')), spared_id = new_spared_id, first_at = new_first_at, due_at = new_due_at,
        is_forced = new_is_forced
    where topic = row_topic and replace_key = row_key;
    if new_spared_id = last_id then
        insert ignore into {control} (topic, `key`) values (
            row_topic, concat(lower(insert(insert(insert(insert(hex(last_id), 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-')), ' spared')
        );
    end if;
    {withdraw};
end;
