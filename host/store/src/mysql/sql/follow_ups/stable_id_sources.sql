-- Returns the values from which the stable IDs of these messages' copies are derived: ?1 IDs.
select hex(m.id), timestampdiff(microsecond, '1970-01-01', m.created_at) div 1000, m.topic, m.headers
from {table} as m force index (primary)
where m.id in (?1)
