-- Replaces the secret unless it is the current one: ?1 ID, ?2 secret, ?3 grace period in milliseconds.
update {endpoints}
set previous_secret = secret,
    previous_secret_expires_at = utc_timestamp(6) + interval ?3 * 1000 microsecond,
    secret = ?2,
    updated_at = utc_timestamp(6)
where id = ?1
    and secret <> ?2
