-- Finds delivered messages by key. Building it reads the whole table while producers wait, so no upgrade does that by itself.
create index if not exists {key_index} on {table_unqualified} (key, id) where key is not null and state = 'delivered'
