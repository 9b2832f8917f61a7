-- Updates an endpoint's topics and config, and keeps the old value of each that is null.
--   ?1 ID
--   ?2 1 if its URL, topics or config change, which clears its failures, or else 0
--   ?3 topics
--   ?4 config
update {endpoints}
set failing_since = case when ?2 = 1 and state = 'enabled' then null else failing_since end,
    last_error = case when ?2 = 1 and state = 'enabled' then null else last_error end,
    revision = revision + ?2,
    topics = coalesce(?3, topics),
    config = coalesce(?4, config),
    updated_at = {now}
where id = ?1
