begin
        declare is_found boolean;
        {endpoint_transaction};
        select count(*) > 0 into is_found
        from {endpoints} force index (primary)
        where id = old_id and tenant = cast(old_tenant as binary)
        for update;
        if not is_found then
            signal sqlstate '22023' set message_text = 'endpoint not found: the tenant has none with this ID';
        end if;
    end
