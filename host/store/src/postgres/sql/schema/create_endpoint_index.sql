-- Builds the index of the view of deliveries without blocking producers. repeatable_endpoints.sql has the same one.
create index concurrently if not exists {endpoint_index} on {table} (key, (id::text)) where topic like '%/@endpoints'
