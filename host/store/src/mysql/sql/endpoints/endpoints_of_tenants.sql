-- The endpoints of some tenants: ?1 tenants.
select {endpoint_columns}
from {endpoints} force index (tenant)
where tenant in (?1)
