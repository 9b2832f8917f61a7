-- The endpoints of some tenants: ?1 tenants.
select {endpoint_columns}
from {endpoints}
where tenant in (select value from json_each(?1))
