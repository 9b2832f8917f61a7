-- The id of the message that holds a dedup key: topic, dedup key.
select id
from {table} force index (dedup)
where topic = ? and dedup_key = ?
