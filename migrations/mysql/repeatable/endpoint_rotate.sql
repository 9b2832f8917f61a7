-- Replaces the secret, and leaves the new one in @outbox_endpoint_secret. The old one signs too during the grace period, 24 hours
-- by default. Passing the current secret changes nothing, so a retry does not end the grace period.
create /*M! or replace */ procedure /*!80029 if not exists */ {procedure}(
    old_tenant longtext character set utf8mb4,
    old_id longtext character set utf8mb4,
    grace_ms bigint,
    new_secret longtext character set utf8mb4
)
comment 'outboxd revision 38'
modifies sql data
sql security invoker
begin
    {lock_endpoint};
    {choose_secret};
    if grace_ms not between 0 and 2592000000 then
        signal sqlstate '22023' set message_text = 'invalid endpoint grace period: use 0 to 30 days';
    end if;
    update {endpoints}
    set previous_secret = secret,
        previous_secret_expires_at = utc_timestamp(6) + interval coalesce(grace_ms, 86400000) * 1000 microsecond,
        secret = new_secret,
        updated_at = utc_timestamp(6)
    where id = old_id
        and secret <> new_secret;
    set @outbox_endpoint_secret = new_secret;
end;
