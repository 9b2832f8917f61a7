-- Builds the index for the view of endpoint deliveries, without blocking producers.
-- repeatable_endpoints.sql has the same index.
create index concurrently if not exists {endpoint_index} on {table} (key, (id::text)) where topic like '%/@endpoints'
