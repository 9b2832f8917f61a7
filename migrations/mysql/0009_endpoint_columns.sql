-- MySQL can't add a column only if it is missing, so 0009_one_schema.sql includes this on that condition.
alter table {endpoints}
    -- The filter and the format, as JSON. Null means neither.
    add column config mediumtext,
    -- The `failing_since` of the last outage that had a notice.
    add column notified_failing_since datetime(6),
    -- The encrypted URL, header values and secrets. The columns of those then have masks, until a routine replaces them.
    add column sealed mediumtext,
    -- The ID of the key that opens it.
    add column sealed_key varchar(16),
    -- False once a routine has replaced the URL or the headers.
    add column is_sealed boolean not null default false;
