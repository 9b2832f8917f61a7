-- Replaces an endpoint's URL, headers and secrets, and matches no row if it has changed since it
-- was read. It compares the values themselves, so that no concurrent write can be lost.
--   ?1 ID
--   ?2 the time of its last change in milliseconds since the epoch
--   ?3 to ?7 its URL, headers, secret, previous secret and ciphertext, as they were read
--   ?8 to ?11 the new URL, headers, secret and previous secret
--   ?12 the end of the grace period in milliseconds since the epoch
--   ?13 the new ciphertext, or null
--   ?14 the ID of its key
--   ?15 1 if the ciphertext has every value, or else 0
--   ?16 the older secrets as JSON, or null
update {endpoints}
set url = ?8,
    headers = ?9,
    secret = ?10,
    previous_secret = ?11,
    previous_secret_expires_at = ?12,
    sealed = ?13,
    sealed_key = ?14,
    is_sealed = ?15,
    older_secrets = ?16
where id = ?1
    and cast(updated_at as integer) = ?2
    and url = ?3
    and headers = ?4
    and secret = ?5
    and previous_secret is ?6
    and sealed is ?7
