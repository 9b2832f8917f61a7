-- Adds an endpoint, unless its tenant already has one with this slot number.
--   $1 ID
--   $2 tenant
--   $3 slot
--   $4 URL
--   $5 topics
--   $6 headers
--   $7 secret
--   $8 config
--   $9 ciphertext, or null
--   $10 the ID of its key
insert into {endpoints} (id, tenant, slot, url, topics, headers, secret, config, sealed, sealed_key, is_sealed)
values ($1, $2, $3::bigint, $4, array(select jsonb_array_elements_text($5::text::jsonb)), $6::text::jsonb, $7, $8::text::jsonb, $9, $10, $9::text is not null)
on conflict (tenant, slot) do nothing
