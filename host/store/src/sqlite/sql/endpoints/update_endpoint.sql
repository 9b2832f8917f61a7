-- Updates an endpoint, and keeps the old value of each parameter that is null.
--   ?1 ID
--   ?2 URL
--   ?3 topics
--   ?4 headers
-- A new URL has not failed yet, so it clears the endpoint's failures.
update {endpoints}
set failing_since = case when url <> ?2 and state = 'enabled' then null else failing_since end,
    last_error = case when url <> ?2 and state = 'enabled' then null else last_error end,
    revision = revision + case when url <> ?2 then 1 else 0 end,
    url = coalesce(?2, url),
    topics = coalesce(?3, topics),
    headers = coalesce(?4, headers),
    updated_at = {now}
where id = ?1
