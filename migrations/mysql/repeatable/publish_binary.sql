-- Publishes any bytes with a content type, and leaves the message's id in @outbox_id. The payload column holds only JSON, so
-- they are stored as a string in base64, and a header marks the message. All arguments after the content type may be null.
create /*M! or replace */ procedure /*!80029 if not exists */ {procedure}(
    new_topic longtext character set utf8mb4,
    new_payload longblob,
    new_content_type longtext character set utf8mb4,
    new_key longtext character set utf8mb4,
    new_headers longtext character set utf8mb4,
    new_dedup_key longtext character set utf8mb4,
    delay_ms bigint,
    expires_ms bigint
)
comment 'outboxd revision 19'
modifies sql data
sql security invoker
begin
    declare is_enabled boolean;
    declare stored_payload longtext character set utf8mb4;
    declare callers_max bigint default @outboxd_payload_max;
    declare exit handler for sqlexception
        begin
            set @outboxd_payload_max = callers_max;
            resignal;
        end;
    -- A subquery in `if` would lock the rows that it reads.
    select coalesce(max(works_with), 6) >= 6 into is_enabled from {versions} where version > 0;
    if not is_enabled then
        signal sqlstate '55000' set message_text =
            'publishing binary payloads is not enabled: stop all older relays, then run "outboxd migrate --enable-features"';
    elseif (
        new_content_type collate utf8mb4_bin regexp '^[A-Za-z0-9!#$&^_.+-]+/[A-Za-z0-9!#$&^_.+-]+(;|$)'
        and new_content_type collate utf8mb4_bin not regexp '[^ -z|~]'
        and length(new_content_type) <= 255
    ) is not true then
        signal sqlstate '22023' set message_text = 'the content type is invalid; use a media type such as application/x-protobuf';
    elseif new_payload is null then
        signal sqlstate '22004' set message_text = 'the payload is null; pass an empty string for an empty payload';
    elseif length(new_payload) > coalesce(callers_max, 1048576) then
        signal sqlstate '54000' set message_text =
            'the payload has more bytes than are allowed; store the data elsewhere and publish a reference to it';
    end if;
    set stored_payload = concat('"base64:', replace(to_base64(new_payload), char(10), ''), '"');
    -- The limit applies to the bytes, not to their encoding.
    set @outboxd_payload_max = length(stored_payload);
    call {publish_with}(
        new_topic, stored_payload, new_key, json_set(coalesce(new_headers, '{}'), '$."outboxd-content-type"', new_content_type),
        new_dedup_key, delay_ms, expires_ms
    );
    set @outboxd_payload_max = callers_max;
end;
