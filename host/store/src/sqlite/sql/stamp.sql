-- Adds the stamp of an environment: ?1 its key.
insert into {control} (topic, key)
values ('', ?1)
on conflict do nothing
