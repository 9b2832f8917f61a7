-- Finds delivered messages by key. Building it reads the whole table while producers wait, so an
-- upgrade does not build it automatically.
create index if not exists {key_index} on {table_unqualified} (key, id) where key is not null and state = 'delivered'
