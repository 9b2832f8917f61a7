-- The id of the message that holds a dedup key now: topic, dedup key. It takes gap locks, so it is only for a key on which an
-- insert has failed and holds them already.
select id
from {table} force index (dedup)
where topic = ? and dedup_key = ?
lock in share mode
