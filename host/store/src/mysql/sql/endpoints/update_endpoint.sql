-- Updates an endpoint, and keeps the old value of each parameter that is null.
--   ?1 ID
--   ?2 URL
--   ?3 topics
--   ?4 headers
-- A new URL has not failed yet, so it clears the endpoint's failures.
update {endpoints}
set failing_since = case when url <> cast(?2 as binary) and state = 'enabled' then null else failing_since end,
    last_error = case when url <> cast(?2 as binary) and state = 'enabled' then null else last_error end,
    revision = revision + case when url <> cast(?2 as binary) then 1 else 0 end,
    url = coalesce(convert(?2 using utf8mb4), url),
    topics = coalesce(convert(?3 using utf8mb4), topics),
    headers = coalesce(convert(?4 using utf8mb4), headers),
    updated_at = utc_timestamp(6)
where id = ?1
