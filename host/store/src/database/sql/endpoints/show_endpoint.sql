-- One endpoint: $1 ID.
select {endpoint_columns}
from {endpoints}
where id = {$1}
