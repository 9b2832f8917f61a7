-- Adds a marker: ?1 its key.
-- A marker is a row of the control table without a topic, whose key records a fact, such as the
-- outbox's environment or that a plugin version has delivered.
insert ignore into {control} (topic, `key`)
values ('', ?1)
