-- Schema 10 begins here.

-- The secrets before the previous one that still sign, newest first, as a JSON array of `secret` and `expires_at_ms`.
alter table {endpoints}
    add column if not exists older_secrets jsonb;
