-- Replaces the secret, and leaves the new one in @outbox_endpoint_secret. The old one signs too during the grace period, 24 hours
-- by default. Earlier ones keep theirs, unless it is 0. Passing the current secret changes nothing, so it is safe to retry.
create /*M! or replace */ procedure /*!80029 if not exists */ {procedure}(
    old_tenant longtext character set utf8mb4,
    old_id longtext character set utf8mb4,
    grace_ms bigint,
    new_secret longtext character set utf8mb4
)
comment 'outboxd revision 48'
modifies sql data
sql security invoker
begin
    declare old_secrets, item longtext character set utf8mb4 collate utf8mb4_bin;
    declare still_signing longtext character set utf8mb4 collate utf8mb4_bin default '[]';
    declare now_ms bigint default timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000;
    declare i integer default 0;
    {lock_endpoint};
    {choose_secret};
    if grace_ms not between 0 and 2592000000 then
        signal sqlstate '22023' set message_text = 'invalid endpoint grace period: use 0 to 30 days';
    end if;
    select max(concat(json_merge_preserve(
        json_array(json_object(
            'secret', previous_secret, 'expires_at_ms', timestampdiff(microsecond, '1970-01-01', previous_secret_expires_at) div 1000
        )),
        coalesce(older_secrets, '[]')
    ))) into old_secrets
    from {endpoints}
    where id = old_id
        and secret <> new_secret
        and not (grace_ms <=> 0)
    for update;
    while i < json_length(old_secrets) do
        set item = json_extract(old_secrets, concat('$[', i, ']')), i = i + 1;
        if cast(nullif(concat(json_extract(item, '$.expires_at_ms')), 'null') as signed) > now_ms then
            set still_signing = json_merge_preserve(still_signing, concat('[', item, ']'));
        end if;
    end while;
    if json_length(still_signing) >= 10 then
        signal sqlstate '22023' set message_text =
            'invalid endpoint rotation: 10 old secrets still sign; wait until one expires, or expire them all now';
    end if;
    update {endpoints}
    set older_secrets = nullif(still_signing, '[]'),
        previous_secret = secret,
        previous_secret_expires_at = utc_timestamp(6) + interval coalesce(grace_ms, 86400000) * 1000 microsecond,
        secret = new_secret,
        updated_at = utc_timestamp(6)
    where id = old_id
        and secret <> new_secret;
    set @outbox_endpoint_secret = new_secret;
end;
