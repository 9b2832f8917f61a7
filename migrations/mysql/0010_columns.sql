-- MySQL can't add a column only if it is missing, so 0010_older_secrets.sql includes this on that condition.
alter table {endpoints}
    -- The secrets before the previous one that still sign, newest first, as a JSON array of `secret` and `expires_at_ms`.
    add column older_secrets text;
