-- Later migrations in this transaction get their own lock timeout back.
do $outboxd_body$
begin
    if current_setting('outboxd.lock_timeout', true) <> '' then
        perform set_config('lock_timeout', current_setting('outboxd.lock_timeout'), true);
    end if;
end
$outboxd_body$;
