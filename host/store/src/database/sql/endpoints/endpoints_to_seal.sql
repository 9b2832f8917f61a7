-- A page of the endpoints that have a plain value, or were sealed with another key.
--   $1 the last ID of the previous page
--   $2 the ID of that key, or null for only the plain ones
select {secret_columns}, {endpoint_columns}
from {endpoints}
where id > {$1}
    and (not is_sealed or secret <> '' or sealed_key <> {$2})
order by id
limit 100
