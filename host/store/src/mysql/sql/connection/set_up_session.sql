-- Sets up a session, whatever the server's defaults are.
--   ?1 statement timeout in milliseconds
--   ?2 the same in whole seconds
--   ?3 lock timeout in seconds
--   ?4 idle timeout in seconds
-- Of the last two lines, MySQL reads one and MariaDB the other. READ COMMITTED takes no gap locks,
-- which would deadlock relays with each other and with producers. A proxy such as ProxySQL or RDS
-- Proxy stops sharing a server connection once it has a user variable.
set @outboxd_session = 1;
set session transaction isolation level read committed;
set
    sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION',
    autocommit = 1,
    completion_type = 0,
    sql_safe_updates = 0,
    sql_big_selects = 1,
    net_write_timeout = ?2,
    net_read_timeout = ?2,
    innodb_lock_wait_timeout = ?3,
    lock_wait_timeout = ?3,
    wait_timeout = ?4
    /*!80000 , max_execution_time = ?1 */
    /*M! , max_statement_time = ?1 / 1000, in_predicate_conversion_threshold = 0 */
