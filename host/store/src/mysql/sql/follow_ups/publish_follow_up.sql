-- Inserts a follow-up that a handler has published.
--   ?1 topic
--   ?2 key
--   ?3 payload
--   ?4 headers
--   ?5 delay in milliseconds
insert into {table} (topic, `key`, payload, headers, available_at)
values (?1, ?2, ?3, ?4, utc_timestamp(6) + interval ?5 * 1000 microsecond)
