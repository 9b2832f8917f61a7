-- Producers queue behind a migration that waits for a lock, as during a backup. So it fails after {lock_timeout}
-- instead. Run it again then.
do $outboxd_body$
begin
    perform set_config('outboxd.lock_timeout', current_setting('lock_timeout'), true);
    perform set_config('lock_timeout', '{lock_timeout}', true);
end
$outboxd_body$;
