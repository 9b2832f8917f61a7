-- The server's version and settings, as they apply to this role in this database.
select
    current_setting('server_version') as version,
    current_setting('server_version_num')::integer as version_number,
    pg_is_in_recovery() as standby,
    current_setting('transaction_read_only')::boolean as read_only,
    current_setting('server_encoding') <> 'SQL_ASCII' as checks_encoding,
    -- Neon keeps its WAL on other machines, and reports fsync as off.
    current_setting('fsync')::boolean or coalesce(current_setting('neon.timeline_id', true), '') <> '' as fsync,
    current_setting('full_page_writes')::boolean or coalesce(current_setting('neon.timeline_id', true), '') <> '' as full_page_writes,
    current_setting('synchronous_commit') as synchronous_commit,
    -- Roles with a setting of their own: one of them may be a producer's.
    array(
        select coalesce(r.rolname, 'every role') || coalesce(' in ' || d.datname, '')
        from pg_db_role_setting as s
        left join pg_roles as r on r.oid = s.setrole
        left join pg_database as d on d.oid = s.setdatabase
        where (s.setdatabase = 0 or d.datname = current_database())
            and s.setconfig && array['synchronous_commit=off', 'synchronous_commit=local']
    )::text[] as asynchronous_roles,
    current_setting('autovacuum')::boolean and current_setting('track_counts')::boolean as autovacuum,
    pg_notification_queue_usage()::float8 as notify_queue,
    pg_has_role('pg_read_all_stats', 'usage') as sees_all,
    (
        select count(*)
        from pg_stat_activity
        where application_name = 'outboxd listener' and datname = current_database()
    ) as listeners,
    (extract(epoch from clock_timestamp()) * 1000)::bigint as now_ms
