-- Changes what is not null. A sealed value's mask keeps that value. With a new URL or new topics, the endpoint has not failed yet.
create /*M! or replace */ procedure /*!80029 if not exists */ {procedure}(
    old_tenant longtext character set utf8mb4,
    old_id longtext character set utf8mb4,
    new_url longtext character set utf8mb4,
    new_topics longtext character set utf8mb4,
    new_headers longtext character set utf8mb4
)
comment 'outboxd revision 47'
modifies sql data
sql security invoker
begin
    declare old_headers, header_path longtext character set utf8mb4 collate utf8mb4_bin;
    declare is_changed, has_stray_mask, has_new_origin, is_mask, keeps_header boolean;
    declare header_index integer default 0;
    {lock_endpoint};
    {check_endpoint};
    select
        (url <> new_url or not (json_contains(topics, new_topics) and json_contains(new_topics, topics))) is true,
        (url <> new_url and instr(replace(lower(new_url), '%5bsecret%5d', '[secret]'), '[secret]') > 0) is true,
        lower(substring_index(replace(url, '?', '/'), '/', 3)) <> lower(substring_index(replace(new_url, '?', '/'), '/', 3)),
        new_headers is null and json_length(headers) > 0,
        headers
    into is_changed, has_stray_mask, has_new_origin, keeps_header, old_headers
    from {endpoints}
    where id = old_id
    for update;
    while header_index < json_length(json_keys(new_headers)) do
        set header_path = concat('$.', json_extract(json_keys(new_headers), concat('$[', header_index, ']')));
        set header_index = header_index + 1;
        set is_mask = instr(replace(lower(json_unquote(json_extract(new_headers, header_path))), '%5bsecret%5d', '[secret]'), '[secret]') > 0;
        set keeps_header = keeps_header or is_mask;
        set has_stray_mask = has_stray_mask or (
            is_mask
            and not (cast(json_unquote(json_extract(old_headers, header_path)) as binary)
                <=> cast(json_unquote(json_extract(new_headers, header_path)) as binary))
        );
    end while;
    if has_stray_mask then
        signal sqlstate '22023' set message_text =
            'invalid endpoint URL or header: "[secret]" only stands for the value that is stored in its place; pass the full value';
    elseif has_new_origin and keeps_header then
        -- Whoever may edit the URL may be unable to see the headers, and must not get them through another server.
        signal sqlstate '22023' set message_text =
            'invalid endpoint URL: it leads to another server, so enter the headers again, or remove them';
    end if;
    update {endpoints}
    set failing_since = if(is_changed and state = 'enabled', null, failing_since),
        last_error = if(is_changed and state = 'enabled', null, last_error),
        revision = revision + is_changed,
        url = coalesce(new_url, url),
        topics = coalesce(new_topics, topics),
        headers = coalesce(new_headers, headers),
        is_sealed = is_sealed and new_url is null and new_headers is null,
        updated_at = utc_timestamp(6)
    where id = old_id;
end;
