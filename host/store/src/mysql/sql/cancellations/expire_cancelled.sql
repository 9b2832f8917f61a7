-- Marks cancelled messages that were already delivered as expired, so that a replay skips them.
--   ?1 IDs
update {table} force index (primary)
set expires_at = utc_timestamp(6)
where id in (?1)
    and state = 'delivered'
    and (expires_at <= utc_timestamp(6)) is not true
