-- Stops deliveries to an endpoint. The reason may be null.
create /*M! or replace */ procedure /*!80029 if not exists */ {procedure}(
    old_tenant longtext character set utf8mb4,
    old_id longtext character set utf8mb4,
    new_reason longtext character set utf8mb4
)
comment 'outboxd revision 39'
modifies sql data
sql security invoker
begin
    {lock_endpoint};
    update {endpoints}
    set state = 'disabled',
        disabled_at = utc_timestamp(6),
        disabled_reason = left(coalesce(new_reason, 'manual'), 255),
        revision = revision + 1,
        updated_at = utc_timestamp(6)
    where id = old_id
        and state = 'enabled';
end;
