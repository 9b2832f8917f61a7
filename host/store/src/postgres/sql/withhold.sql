-- Default privileges must not expose a new outbox to browsers. An existing one keeps its grants.
do $outboxd_body$
declare
    excess record;
begin
    if current_setting('outboxd.is_new', true) is distinct from 'true' then
        return;
    end if;
    for excess in
{exposed}
    loop
        execute excess.fix;
        raise notice using message = 'outboxd withheld default privileges from ' || array_to_string(excess.roles, ', ');
    end loop;
end
$outboxd_body$;
