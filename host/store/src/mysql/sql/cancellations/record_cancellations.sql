-- Records cancellations in the control table: ?1 topic, ?2 their keys as JSON.
insert ignore into {control} (topic, `key`)
select ?1, n.name from json_table(_utf8mb4 ?2, '$[*]' columns (name varchar(60) path '$')) as n
