-- The server's settings that the delivery guarantees depend on, and its time.
select
    concat(@@read_only) not in ('0', 'OFF') or @@innodb_read_only
        /*!80000 or @@transaction_read_only */ /*M!110100 or @@transaction_read_only */ as read_only,
    @@innodb_flush_log_at_trx_commit in (1, 3) as flushes,
    @@log_bin and @@sync_binlog <> 1 as binlog_lags,
    @@log_bin and @@binlog_format = 'STATEMENT' as logs_statements,
    @@log_bin and @@binlog_format = 'MIXED' as logs_mixed,
    cast(@@max_allowed_packet as signed) as packet_max,
    timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000 as now_ms
