-- Adds the keys that have no row yet: ?1 keys as JSON, as for write_keys.sql. The place of such a key
-- is the negated rowid of one of its messages.
insert into {keys} (topic, key, head, turns, free_at)
select o.topic, o.key, d.value ->> 'head', d.value ->> 'turns', d.value ->> 'free_at'
from json_each(?1) as d
cross join {table} as o
where o.rowid = -(d.value ->> 'place')
