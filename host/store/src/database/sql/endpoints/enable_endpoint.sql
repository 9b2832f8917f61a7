-- Enables an endpoint and clears its failures: $1 ID.
update {endpoints}
set state = 'enabled',
    disabled_at = null,
    disabled_reason = null,
    failing_since = null,
    last_error = null,
    revision = revision + 1,
    updated_at = {now}
where id = {$1}
    and (state = 'disabled' or failing_since is not null)
