drop trigger if exists {publish_binary_trigger};

-- Publishes any bytes with a content type. The payload column holds only JSON and SQLite has no base64 function, so they are
-- stored as a string of hexadecimal digits, and a header marks the message.
create trigger {publish_binary_trigger} after insert on {publish_binary_unqualified}
begin
    delete from {publish_binary_unqualified};
    select raise(abort, 'the content type is invalid; use a media type such as application/x-protobuf')
    from (select substr(new.content_type, 1, instr(new.content_type || ';', ';') - 1) as essence)
    where (
        essence glob '[^/]*/[^/]*'
        and essence not glob '*/*/*'
        and essence not glob '*[^A-Za-z0-9!#$&^_.+/-]*'
        and new.content_type not glob '*[^ -z|~]*'
        and instr(new.content_type, char(0)) = 0
        and length(new.content_type) <= 255
    ) is not 1;
    select raise(abort, 'the payload is null; pass an empty blob for an empty payload') where new.payload is null;
    insert into {table_unqualified} (topic, key, payload, headers, dedup_key, available_at, expires_at)
    values (
        new.topic, new.key, '"hex:' || hex(new.payload) || '"',
        json_set(coalesce(new.headers, '{}'), '$."outboxd-content-type"', new.content_type), new.dedup_key,
        cast(round((julianday('now') - 2440587.5) * 86400000) as integer) + coalesce(new.delay_ms, 0),
        cast(round((julianday('now') - 2440587.5) * 86400000) as integer) + new.expires_ms
    )
    on conflict do nothing;
end;
