-- Adds the keys that have no row yet: ?1 rows of topic and key.
insert into {keys} (topic, `key`)
values ?1
on duplicate key update topic = topic
