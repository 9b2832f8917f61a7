-- Inserts a tick's message, unless it exists.
--   $1 topic
--   $2 key
--   $3 payload
--   $4 headers
--   $5 expiry in milliseconds since the epoch
--   $6 ID
insert into {table} (id, topic, key, payload, headers, available_at, expires_at)
select $6::uuid, $1::text, $2::text, $3::text::json, $4::text::jsonb, now(), to_timestamp($5::bigint / 1000.0)
where not exists (select from {table} as m where m.id = $6::uuid)
