-- Returns the values from which the stable IDs of these messages' copies are derived: ?1 IDs.
select m.id, cast(m.created_at as integer), m.topic, m.headers
from {table} as m
where m.id in (select value from json_each(?1))
