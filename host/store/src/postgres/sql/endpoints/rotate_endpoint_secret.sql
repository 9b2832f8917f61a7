-- Replaces an endpoint's secret, unless the new one is the same.
--   $1 ID
--   $2 secret
--   $3 milliseconds for which the previous secret stays valid
update {endpoints}
set previous_secret = secret,
    previous_secret_expires_at = now() + $3::bigint * interval '1 millisecond',
    secret = $2,
    updated_at = now()
where id = $1
    and secret <> $2
