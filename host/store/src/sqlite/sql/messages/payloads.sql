-- Payloads as they are stored: ?1 IDs, ?2 maximum size of a payload to load.
select m.id, cast(m.payload as blob)
from {table} as m
where m.id in (select value from json_each(?1))
    and octet_length(m.payload) <= ?2
