-- The index for the view of endpoint deliveries. Building it reads the whole table while producers
-- wait, so an upgrade does not build it automatically.
create index if not exists {endpoint_index} on {table_unqualified} (key, id) where topic glob '*/@endpoints'
