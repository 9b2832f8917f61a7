-- Schema 9 begins here.

-- Stops the relays that were left running, which don't notice a new schema. Before they claim, they
-- do check the outbox's environment, and they still save the results of their calls in flight.
insert into {control} (topic, key)
select '', {upgrade_stamp_literal}
where exists (select from {versions} where version < 9)
on conflict do nothing;

-- The index for the view of endpoint deliveries. Building it here would block producers, so
-- `outboxd migrate` builds it concurrently afterwards if the outbox is in use.
-- The ID is text here and in the view: ordered by the UUID, the planner would search the whole
-- primary key for an endpoint that it takes to be busy.
do $outboxd_body$
begin
    if to_regclass({endpoint_index_literal}) is not null then
        return;
    elsif not exists (select from {versions}) or not exists (select from {table}) then
        create index if not exists {endpoint_index} on {table} (key, (id::text)) where topic like '%/@endpoints';
    elsif not pg_has_role((select relowner from pg_class where oid = {table_literal}::regclass), 'usage') then
        raise exception 'must be owner of table %', {table_literal} using errcode = 'insufficient_privilege';
    end if;
end
$outboxd_body$;

drop function if exists {require_endpoints}();
