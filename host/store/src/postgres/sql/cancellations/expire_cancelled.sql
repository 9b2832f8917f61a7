-- Marks cancelled messages that were already delivered as expired, so that a replay skips them.
--   $1 IDs
update {table} as m
set expires_at = now()
where m.id = any ($1::uuid[])
    and m.state || '' = 'delivered'
    and (m.expires_at <= now()) is not true
