-- Schema 9 begins here.

{add_endpoint_columns}

-- Stops the relays that were left running, which don't notice a new schema. Before they claim, they
-- do check the outbox's environment, and they still save the results of their calls in flight.
insert into {control} (topic, key)
select '', {upgrade_stamp_literal}
where exists (select 1 from {versions} where version < 9)
on conflict do nothing;

-- The index for the view of endpoint deliveries. Writers wait while it is built.
create index if not exists {endpoint_index} on {table_unqualified} (key, id) where topic glob '*/@endpoints';
