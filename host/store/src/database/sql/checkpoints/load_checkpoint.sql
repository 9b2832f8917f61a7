-- Returns the checkpoint of a message, and no row if its lease is lost: $1 ID, $2 lease ID.
-- PostgreSQL has its own version.
select checkpoint
from {table}
where id = {$1}
    and lease_id = {$2}
    and state = 'processing'
