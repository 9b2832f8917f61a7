-- Adds a stamp, such as that of an environment or a proven version: ?1 its key.
insert ignore into {control} (topic, `key`)
values ('', ?1)
