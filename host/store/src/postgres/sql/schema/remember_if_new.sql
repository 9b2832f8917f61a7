-- Remembers whether the outbox is new, for the last statement of this script.
do $outboxd_body$
begin
    perform set_config('outboxd.is_new', (to_regclass({table_literal}) is null)::text, false);
end
$outboxd_body$;
