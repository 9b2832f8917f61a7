-- Cancels the messages of a topic and key, and their copies for subscribers and endpoints. Counts those that were never
-- attempted in @outbox_cancelled, those that were in @outbox_attempted, and those that are in flight in @outbox_in_flight.
create /*M! or replace */ procedure /*!80029 if not exists */ {procedure}(
    old_topic longtext character set utf8mb4,
    old_key longtext character set utf8mb4
)
comment 'outboxd revision 33'
modifies sql data
sql security invoker
begin
    declare cancelled, attempted, in_flight, missing integer default 0;
    declare row_topic varbinary(1001) default left(cast(old_topic as binary), 1001);
    declare series_key varbinary(1001) default left(cast(old_key as binary), 1001);
    declare seen_seq bigint;
    declare lower_fence, upper_fence binary(16);
    -- A message in flight is locked only to free its dedup key, since the settles of other messages would wait for it.
    declare candidates cursor for
        select m.id, m.topic, m.state <> 'processing' or m.dedup_key is not null, if(m.topic = row_topic, null, {original_id}), {series_id}
        from {table} as m force index (waiting)
        where m.`key` = series_key
            and m.phase in ('live', 'held')
            and (m.topic = row_topic or (substring(m.topic, instr(m.topic, '/') + 1) = row_topic and {original_id} is not null))
        union all
        -- "distinct" skips from topic to topic in the index.
        select m.id, m.topic, m.state <> 'processing' or m.dedup_key is not null, {original_id}, {series_id}
        from (select distinct topic from {table} force index (due)) as t
        straight_join (select _binary 'live' as phase union all select _binary 'held') as p
        straight_join {table} as m force index (due) on m.topic = t.topic and m.phase = p.phase
        where t.topic like '%/@endpoints'
            and {original_key} = series_key
            and {original_topic} = row_topic
        order by 1;
    {cancel_transaction};
    if old_topic is null or old_key is null then
        signal sqlstate '22004' set message_text = 'cancel needs a topic and a key; cancel a message without a key by its ID';
    end if;
    -- Cancels and replaces of one key take turns. Otherwise, each one's locking read would wait for the rows of the other.
    /*M!110602 set statement innodb_snapshot_isolation = off for */
    insert into {replacements} (topic, replace_key) values (row_topic, series_key) on duplicate key update is_forced = is_forced;
    select coalesce(max(m.seq), 0) into seen_seq
    from {table} as m force index (waiting)
    where m.`key` = series_key and m.topic = row_topic and m.phase in ('live', 'held');
    {withdraw};
    -- Only a locking read finds what was published after the caller's snapshot. It also locks the gaps of the index around
    -- this key, which would block other keys and deadlock with their cancels. Two temporary rows fence those gaps in.
    set lower_fence = unhex(replace(uuid(), '-', '')), upper_fence = unhex(replace(uuid(), '-', ''));
    insert ignore into {table} (id, topic, `key`, payload, state)
    values (lower_fence, row_topic, series_key, '0', 'delivered'), (upper_fence, concat(row_topic, x'01'), series_key, '0', 'delivered');
    begin
        declare candidates cursor for
            select m.id, m.topic, true, null, {series_id}
            from {table} as m force index (waiting)
            where m.`key` = series_key
                and m.topic = row_topic
                and m.phase in ('live', 'held')
                and m.seq > seen_seq
                and (select 1 from {control} as c where c.topic = m.topic and c.`key` = {own_id}) is null
            for update;
        {withdraw};
    end;
    delete from {table} where id = lower_fence;
    delete from {table} where id = upper_fence;
    set @outbox_cancelled = cancelled, @outbox_attempted = attempted, @outbox_in_flight = in_flight;
end;
