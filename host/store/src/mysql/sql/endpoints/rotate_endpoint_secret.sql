-- Replaces an endpoint's secret, unless the new one is the same.
--   ?1 ID
--   ?2 secret
--   ?3 milliseconds for which the previous secret stays valid
update {endpoints}
set previous_secret = secret,
    previous_secret_expires_at = utc_timestamp(6) + interval ?3 * 1000 microsecond,
    secret = ?2,
    updated_at = utc_timestamp(6)
where id = ?1
    and secret <> ?2
