-- The copies in a range of IDs: $1 IDs of their originals, $2 and $3 least and greatest ID, $4 most messages to examine.
select m.id::text
from (select s.id, s.headers from {table} as s where s.id between $2 and $3 order by s.id limit $4) as m
where m.headers ->> 'outboxd-original' = any ($1::text[])
