-- Disables an endpoint.
--   $1 ID
--   $2 the revision that it must have or null
--   $3 reason
-- A racing relay waits for the row, and then finds it disabled.
update {endpoints}
set state = 'disabled',
    disabled_at = {now},
    disabled_reason = {$3},
    revision = revision + 1,
    updated_at = {now}
where id = {$1}
    and revision = coalesce({$2}, revision)
    and state = 'enabled'
