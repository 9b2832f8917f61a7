-- Locks an endpoint, and matches no row if it is gone or has been changed.
--   $1 ID
--   $2 the time of its last change in milliseconds since the epoch, or null for any
update {endpoints}
set revision = revision
where id = $1
    and ($2::bigint is null or floor(extract(epoch from updated_at) * 1000)::bigint = $2)
