-- Schema 9 begins here.

-- Stops the relays that were left running, which don't notice a new schema. Before they claim, they
-- do check the outbox's environment, and they still save the results of their calls in flight.
insert into {control} (topic, key)
values ('', {upgrade_stamp_literal})
on conflict do nothing;
