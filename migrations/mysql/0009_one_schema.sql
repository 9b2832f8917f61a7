-- Schema 9 begins here.

{add_endpoint_columns}

-- Stops the relays that were left running, which don't notice a new schema. Before they claim, they
-- do check the outbox's environment, and they still save the results of their calls in flight.
insert ignore into {control} (topic, `key`)
select '', {upgrade_stamp_literal} from dual
where exists (select 1 from {versions} where version between 1 and 8);
