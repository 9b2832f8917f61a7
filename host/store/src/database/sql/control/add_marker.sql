-- Adds a marker: $1 its key.
-- A marker is a row of the control table without a topic, whose key records a fact, such as the
-- outbox's environment or that a plugin version has delivered.
-- MySQL has its own version.
insert into {control_everywhere} (topic, key)
values ('', {$1})
on conflict do nothing
