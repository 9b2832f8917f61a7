-- SQLite can't add a column only if it is missing, so `outboxd migrate` leaves these out if they exist.
-- The filter and the format, as JSON. Null means neither.
alter table {endpoints} add column config text;
-- The `failing_since` of the last outage that had a notice.
alter table {endpoints} add column notified_failing_since integer;
-- The encrypted URL, header values and secrets. The columns of those then have masks, until a routine replaces them.
alter table {endpoints} add column sealed text;
-- The ID of the key that opens it.
alter table {endpoints} add column sealed_key text;
-- False once a routine has replaced the URL or the headers.
alter table {endpoints} add column is_sealed integer not null default 0;
