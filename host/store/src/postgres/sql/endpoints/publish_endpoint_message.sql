-- Inserts a message about an endpoint.
--   $1 ID
--   $2 topic
--   $3 key
--   $4 payload
--   $5 headers
insert into {table} (id, topic, key, payload, headers, available_at)
values ($1::text::uuid, $2::text, $3::text, $4::text::json, $5::text::jsonb, now())
