-- Adds the stamp of an environment: ?1 its key.
insert ignore into {control} (topic, `key`)
values ('', ?1)
