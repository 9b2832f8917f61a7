-- Outside a routine, an invalid SQL mode is the way to raise an error. The first check fails without
-- leaving the table locked. Without the table of versions, this is not an outbox of outboxd.
set sql_mode = if(exists (select 1 from {table} where state <> 'delivered'), '{undelivered_error}', @@sql_mode);
set @outboxd_lock_wait_timeout = @@lock_wait_timeout, lock_wait_timeout = 2;
lock tables {table} write, {versions} write;
set lock_wait_timeout = @outboxd_lock_wait_timeout;
set sql_mode = if(exists (select 1 from {table} where state <> 'delivered'), '{undelivered_error}', @@sql_mode);

-- A client that continues after an error, as `source` does, ends up read-only.
set @outboxd_guard = 'set session transaction read only';
set @outboxd_guard = (select if(exists (select 1 from {table} where state <> 'delivered'), @outboxd_guard, 'do 0') from {versions} limit 1);
prepare outboxd_guard from @outboxd_guard;
execute outboxd_guard;
deallocate prepare outboxd_guard;

