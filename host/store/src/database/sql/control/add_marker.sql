-- Adds a stamp, such as that of an environment or a proven version: $1 its key.
-- MySQL has its own version.
insert into {control_everywhere} (topic, key)
values ('', {$1})
on conflict do nothing
