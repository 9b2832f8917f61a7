-- SQLite can't add a column only if it is missing, so `outboxd migrate` leaves this out if it exists.
-- The secrets before the previous one that still sign, newest first, as a JSON array of `secret` and `expires_at_ms`.
alter table {endpoints} add column older_secrets text;
