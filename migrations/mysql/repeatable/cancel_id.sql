-- Cancels one message, or its copies if it was copied already. It sets the same variables as a cancel by key.
create /*M! or replace */ procedure /*!80029 if not exists */ {procedure}(old_id longtext character set utf8mb4)
comment 'outboxd revision 35'
modifies sql data
sql security invoker
begin
    declare cancelled, attempted, in_flight, missing integer default 0;
    declare original_id binary(16);
    declare row_topic, series_key varbinary(1001);
    declare original_phase varbinary(11) default 'delivered';
    declare candidates cursor for
        select m.id, m.topic, m.state <> 'processing' or m.dedup_key is not null, null, null
        from {table} as m force index (primary)
        where m.id = original_id
            and m.phase in ('live', 'held')
        union all
        -- "distinct" skips from topic to topic in the index.
        select m.id, m.topic, m.state <> 'processing' or m.dedup_key is not null, cast(lower(old_id) as binary), null
        from (select distinct topic from {table} force index (due)) as t
        straight_join (select _binary 'live' as phase union all select _binary 'held') as p
        straight_join {table} as m force index (due) on m.topic = t.topic and m.phase = p.phase
        where original_phase = 'delivered'
            and instr(t.topic, '/') > 0
            and (row_topic is null or substring(t.topic, instr(t.topic, '/') + 1) in (row_topic, '@endpoints'))
            and cast(lower(old_id) as binary) in ({original_id}, {via_id}, {stable_id})
        order by 1;
    declare continue handler for not found begin end;
    {cancel_transaction};
    if old_id is null or old_id not regexp '^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$' then
        signal sqlstate '22023' set message_text = 'cancel needs a message ID, written as a UUID with hyphens';
    end if;
    set original_id = unhex(replace(old_id, '-', ''));
    select m.topic, m.phase into row_topic, original_phase from {table} as m force index (primary) where m.id = original_id;
    {withdraw};
    set @outbox_cancelled = cancelled, @outbox_attempted = attempted, @outbox_in_flight = in_flight;
end;
