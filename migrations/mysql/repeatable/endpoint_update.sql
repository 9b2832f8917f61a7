-- Changes what is not null. A sealed value's mask keeps that value. With a new URL or new topics, the endpoint has not failed yet.
create /*M! or replace */ procedure /*!80029 if not exists */ {procedure}(
    old_tenant longtext character set utf8mb4,
    old_id longtext character set utf8mb4,
    new_url longtext character set utf8mb4,
    new_topics longtext character set utf8mb4,
    new_headers longtext character set utf8mb4
)
comment 'outboxd revision 44'
modifies sql data
sql security invoker
begin
    declare old_headers, header_path longtext character set utf8mb4 collate utf8mb4_bin;
    declare is_changed, has_stray_mask boolean;
    declare header_index integer default 0;
    {lock_endpoint};
    {check_endpoint};
    select
        (url <> new_url or not (json_contains(topics, new_topics) and json_contains(new_topics, topics))) is true,
        (url <> new_url and instr(replace(lower(new_url), '%5bsecret%5d', '[secret]'), '[secret]') > 0) is true,
        headers
    into is_changed, has_stray_mask, old_headers
    from {endpoints}
    where id = old_id
    for update;
    while header_index < json_length(json_keys(new_headers)) do
        set header_path = concat('$.', json_extract(json_keys(new_headers), concat('$[', header_index, ']')));
        set header_index = header_index + 1;
        set has_stray_mask = has_stray_mask or (
            instr(replace(lower(json_unquote(json_extract(new_headers, header_path))), '%5bsecret%5d', '[secret]'), '[secret]') > 0
            and not (cast(json_unquote(json_extract(old_headers, header_path)) as binary)
                <=> cast(json_unquote(json_extract(new_headers, header_path)) as binary))
        );
    end while;
    if has_stray_mask then
        signal sqlstate '22023' set message_text =
            'invalid endpoint URL or header: "[secret]" only stands for the value that is stored in its place; pass the full value';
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
