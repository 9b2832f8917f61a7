-- Deletes an endpoint: $1 ID.
delete from {endpoints}
where id = {$1}
