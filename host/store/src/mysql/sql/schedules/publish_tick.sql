-- Inserts a tick's message, unless it exists.
--   ?1 topic
--   ?2 key
--   ?3 payload
--   ?4 headers
--   ?5 expiry in milliseconds since the epoch
--   ?6 ID
insert into {table} (id, topic, `key`, payload, headers, expires_at)
values (?6, ?1, ?2, ?3, ?4, timestamp '1970-01-01 00:00:00' + interval ?5 * 1000 microsecond)
on duplicate key update id = id
