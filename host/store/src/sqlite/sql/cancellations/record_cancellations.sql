-- Records cancellations in the control table: ?1 topic, ?2 their keys as JSON.
insert or ignore into {control} (topic, key)
select ?1, value from json_each(?2)
