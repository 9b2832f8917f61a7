-- The index of the view of deliveries. Building it reads the whole table while producers wait, so no upgrade does that by itself.
create index if not exists {endpoint_index} on {table_unqualified} (key, id) where topic glob '*/@endpoints'
