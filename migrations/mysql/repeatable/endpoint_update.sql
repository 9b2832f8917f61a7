-- Changes what is not null. A new URL has not failed yet.
create /*M! or replace */ procedure /*!80029 if not exists */ {procedure}(
    old_tenant longtext character set utf8mb4,
    old_id longtext character set utf8mb4,
    new_url longtext character set utf8mb4,
    new_topics longtext character set utf8mb4,
    new_headers longtext character set utf8mb4
)
comment 'outboxd revision 37'
modifies sql data
sql security invoker
begin
    {lock_endpoint};
    {check_endpoint};
    update {endpoints}
    set failing_since = if(url <> new_url and state = 'enabled', null, failing_since),
        last_error = if(url <> new_url and state = 'enabled', null, last_error),
        revision = revision + if(url <> new_url, 1, 0),
        url = coalesce(new_url, url),
        topics = coalesce(new_topics, topics),
        headers = coalesce(new_headers, headers),
        updated_at = utc_timestamp(6)
    where id = old_id;
end;
