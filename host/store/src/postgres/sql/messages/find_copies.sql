-- Finds the fan-out copies of some messages within a range of IDs.
--   $1 IDs of the originals
--   $2 and $3 the lowest and highest ID
--   $4 maximum number of messages to examine
select m.id::text
from (select s.id, s.headers from {table} as s where s.id between $2 and $3 order by s.id limit $4) as m
where m.headers ->> 'outboxd-original' = any ($1::text[])
