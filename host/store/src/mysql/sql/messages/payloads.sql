-- Payloads as they are stored: ?1 IDs, ?2 maximum size of a payload to load.
select hex(m.id), m.payload
from {table} as m force index (primary)
where m.id in (?1)
    and length(m.payload) <= ?2
