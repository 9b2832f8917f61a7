-- Records the result of an attempt, unless the endpoint has changed since.
--   ?1 ID
--   ?2 revision
--   ?3 error, or null for a success
update {endpoints}
set failing_since = case when ?3 is not null then coalesce(failing_since, {now}) end,
    last_error = ?3
where id = ?1
    and revision = ?2
    and state = 'enabled'
