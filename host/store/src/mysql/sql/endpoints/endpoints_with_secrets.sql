-- Endpoints with their secrets: ?1 IDs.
select {secret_columns}, {endpoint_columns}
from {endpoints} force index (primary)
where id in (?1)
