-- Builds the index of delivered messages by key, without blocking producers. repeatable.sql has the
-- same index.
create index concurrently if not exists {key_index} on {table} (key, id) where key is not null and state = 'delivered'
