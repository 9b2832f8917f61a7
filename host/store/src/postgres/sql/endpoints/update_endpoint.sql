-- Updates an endpoint, and keeps the old value of each parameter that is null.
--   $1 ID
--   $2 URL
--   $3 topics
--   $4 headers
-- A new URL has not failed yet, so it clears the endpoint's failures.
update {endpoints}
set failing_since = case when url <> $2 and state = 'enabled' then null else failing_since end,
    last_error = case when url <> $2 and state = 'enabled' then null else last_error end,
    revision = revision + case when url <> $2 then 1 else 0 end,
    url = coalesce($2, url),
    topics = case when $3::text is null then topics else array(select jsonb_array_elements_text($3::text::jsonb)) end,
    headers = coalesce($4::text::jsonb, headers),
    updated_at = now()
where id = $1
