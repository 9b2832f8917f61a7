-- The endpoints of some tenants: $1 tenants.
select {endpoint_columns}
from {endpoints}
where tenant = any ($1::text[])
