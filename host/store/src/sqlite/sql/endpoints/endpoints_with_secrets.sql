-- Endpoints with their secrets: ?1 IDs.
select secret, previous_secret, {endpoint_columns}
from {endpoints}
where id in (select value from json_each(?1))
