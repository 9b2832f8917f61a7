-- Endpoints with their secrets: $1 IDs.
select {secret_columns}, {endpoint_columns}
from {endpoints}
where id = any ($1::text[])
