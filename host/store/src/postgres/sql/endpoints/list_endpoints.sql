-- A page of all endpoints: $1 state or null, $2 the ID before the page, $3 limit.
select {endpoint_columns}
from {endpoints}
where ($1::text is null or state = $1)
    and id > $2
order by id
limit $3
