-- Default privileges must not expose a new outbox to browsers. An existing one keeps its grants.
do $outboxd_body$
declare
    excess record;
    is_new text := current_setting('outboxd.is_new', true);
begin
    reset outboxd.is_new;
    if is_new is distinct from 'true' then
        return;
    end if;
    for excess in
{exposed_privileges}
    loop
        execute excess.fix;
        raise notice using message = 'outboxd withheld default privileges from ' || array_to_string(excess.roles, ', ');
    end loop;
end
$outboxd_body$;
