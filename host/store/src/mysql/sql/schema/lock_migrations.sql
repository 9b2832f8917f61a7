-- Waits for other migrations of a table.
--   ?1 its database (null: the connection's)
--   ?2 its name
--   ?3 timeout in seconds
-- The lock survives commits and ends with its connection. Its name is hashed, because it applies to
-- the whole server and may have at most 64 characters.
select get_lock(concat('outboxd:', sha2(concat(coalesce(?1, database()), '.', ?2), 224)), ?3) is true
