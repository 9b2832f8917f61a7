-- Identifies the database. A system identifier would not do: copies of a server share theirs, and are other outboxes.
select extract(epoch from pg_postmaster_start_time()) || ' ' || current_database()
