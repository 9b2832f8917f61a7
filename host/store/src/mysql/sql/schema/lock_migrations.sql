-- Waits for other migrations of a table: ?1 its database (null: the connection's), ?2 its name, ?3 for how many seconds.
-- The lock outlasts commits and ends with its connection. Its name counts for the whole server and has at most 64 characters.
select get_lock(concat('outboxd:', sha2(concat(coalesce(?1, database()), '.', ?2), 224)), ?3) is true
