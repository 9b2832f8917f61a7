-- A page of all endpoints: ?1 state or null, ?2 the ID before the page, ?3 limit.
select {endpoint_columns}
from {endpoints}
where (?1 is null or state = convert(?1 using utf8mb4))
    and id > ?2
order by id
limit ?3
