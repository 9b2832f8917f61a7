-- Resumes deliveries to an endpoint, and forgets its failures.
create /*M! or replace */ procedure /*!80029 if not exists */ {procedure}(
    old_tenant longtext character set utf8mb4,
    old_id longtext character set utf8mb4
)
comment 'outboxd revision 40'
modifies sql data
sql security invoker
begin
    {lock_endpoint};
    update {endpoints}
    set state = 'enabled', disabled_at = null, disabled_reason = null, failing_since = null, last_error = null,
        revision = revision + 1, updated_at = utc_timestamp(6)
    where id = old_id
        and (state = 'disabled' or failing_since is not null);
end;
