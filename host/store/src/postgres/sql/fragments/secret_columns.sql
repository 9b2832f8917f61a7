-- The columns that only an attempt and a change of the secrets read.
secret,
previous_secret,
older_secrets::text as older_secrets,
sealed,
sealed_key,
cast(case when notified_failing_since = failing_since then 1 else 0 end as bigint) as notice_count
