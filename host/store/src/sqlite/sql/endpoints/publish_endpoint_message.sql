-- Inserts a message about an endpoint.
--   ?1 ID
--   ?2 topic
--   ?3 key
--   ?4 payload
--   ?5 headers
insert into {table} (id, topic, key, payload, headers)
values (?1, ?2, ?3, ?4, ?5)
