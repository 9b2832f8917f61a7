-- Identifies the database. The system identifier would not be enough, because copies of a server
-- share it although they have separate outboxes.
select extract(epoch from pg_postmaster_start_time()) || ' ' || current_database()
