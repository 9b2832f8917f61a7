-- Publishes a test event for this endpoint alone, and leaves its message ID in @outbox_id.
create /*M! or replace */ procedure /*!80029 if not exists */ {procedure}(
    old_tenant longtext character set utf8mb4,
    old_id longtext character set utf8mb4
)
comment 'outboxd revision 42'
modifies sql data
sql security invoker
begin
    declare message_id varchar(32) default {new_id};
    declare callers_insert_id bigint unsigned default last_insert_id();
    declare endpoint_id varchar(64) character set utf8mb4;
    {lock_endpoint};
    select max(id) into endpoint_id from {endpoints} where id = old_id and state = 'enabled' for update;
    if endpoint_id is null then
        signal sqlstate '55000' set message_text = 'the endpoint is disabled; enable it before you send a test event';
    end if;
    insert into {table} (id, topic, payload, headers)
    values (
        unhex(message_id),
        'outboxd.endpoint.test',
        concat('{"type":"outboxd.endpoint.test","data":{"endpoint_id":', json_quote(endpoint_id), '}}'),
        json_object('outboxd-tenant', old_tenant, 'outboxd-endpoint', endpoint_id)
    );
    -- The insert generated a `seq`.
    do last_insert_id(callers_insert_id);
    set @outbox_id = insert(insert(insert(insert(message_id, 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-');
end;
