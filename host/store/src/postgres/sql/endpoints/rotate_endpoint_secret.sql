-- Replaces the secret unless it is the current one: $1 ID, $2 secret, $3 grace period in milliseconds.
update {endpoints}
set previous_secret = secret,
    previous_secret_expires_at = now() + $3::bigint * interval '1 millisecond',
    secret = $2,
    updated_at = now()
where id = $1
    and secret <> $2
