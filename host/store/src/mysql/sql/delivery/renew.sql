-- Extends a lease.
--   ?1 IDs
--   ?2 lease ID
--   ?3 lease in milliseconds
update {table} force index (primary)
set available_at = utc_timestamp(6) + interval ?3 * 1000 microsecond
where id in (?1)
    and lease_id = ?2
    and state = 'processing'
