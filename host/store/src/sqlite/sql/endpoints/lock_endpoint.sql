-- Locks an endpoint, and matches no row if it is gone or has been changed.
--   ?1 ID
--   ?2 the time of its last change in milliseconds since the epoch, or null for any
update {endpoints}
set revision = revision
where id = ?1
    and (?2 is null or cast(updated_at as integer) = ?2)
