-- Records the result of an attempt, unless the endpoint has changed since.
--   $1 ID
--   $2 revision
--   $3 error, or null for a success
-- It does not wait for an application's transaction, since the next attempt records its result too.
update {endpoints}
set failing_since = case when $3::text is not null then coalesce(failing_since, now()) end,
    last_error = $3
where id = (select e.id from {endpoints} as e where e.id = $1 for no key update skip locked)
    and revision = $2
    and state = 'enabled'
    and (last_error, failing_since is null) is distinct from ($3, $3 is null)
