-- A page of all endpoints.
--   $1 state, or null for any
--   $2 the last ID of the previous page
--   $3 maximum number of endpoints
select {endpoint_columns}
from {endpoints}
where ($1::text is null or state = $1)
    and id > $2
order by id
limit $3
