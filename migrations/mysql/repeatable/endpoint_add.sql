-- Adds an endpoint, and leaves its ID in @outbox_endpoint_id and its secret in @outbox_endpoint_secret. Null means all topics,
-- no extra headers and a generated secret.
create /*M! or replace */ procedure /*!80029 if not exists */ {procedure}(
    new_tenant longtext character set utf8mb4,
    new_url longtext character set utf8mb4,
    new_topics longtext character set utf8mb4,
    new_headers longtext character set utf8mb4,
    new_secret longtext character set utf8mb4
)
comment 'outboxd revision 46'
modifies sql data
sql security invoker
begin
    declare endpoint_id varchar(64) default concat('ep_', {new_id});
    declare free_slot integer default 0;
    declare is_taken boolean default true;
    -- Another transaction took the slot first.
    declare continue handler for 1062 set is_taken = true;
    {endpoint_transaction};
    if (length(new_tenant) between 1 and 255 and hex(new_tenant) not regexp '^(..)*([01].|7F)') is not true then
        signal sqlstate '22023' set message_text = 'invalid endpoint tenant: use 1 to 255 bytes without control characters';
    end if;
    set new_url = coalesce(new_url, '');
    {check_endpoint};
    if instr(replace(lower(concat_ws(' ', new_url, new_headers)), '%5bsecret%5d', '[secret]'), '[secret]') > 0 then
        signal sqlstate '22023' set message_text =
            'invalid endpoint URL or header: "[secret]" only stands for the value that is stored in its place; pass the full value';
    end if;
    {choose_secret};
    while is_taken do
        set free_slot = free_slot + 1;
        if free_slot > 100 then
            signal sqlstate '54000' set message_text = 'the tenant already has 100 endpoints, which is the limit; delete one first';
        end if;
        -- A look comes first, since a failed insert keeps locks until the commit.
        select count(*) > 0 into is_taken from {endpoints} where tenant = cast(new_tenant as binary) and slot = free_slot;
        if not is_taken then
            insert into {endpoints} (id, tenant, slot, url, topics, headers, secret)
            values (endpoint_id, new_tenant, free_slot, new_url, coalesce(new_topics, '["*"]'), coalesce(new_headers, '{}'), new_secret);
        end if;
    end while;
    set @outbox_endpoint_id = endpoint_id, @outbox_endpoint_secret = new_secret;
end;
