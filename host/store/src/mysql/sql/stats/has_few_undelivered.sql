-- Whether at most 1,000 messages are undelivered, which is few enough to read their histories.
select count(*) <= 1000
from (select 1 from {table} force index (ended) where phase in ('live', 'held', 'dead') limit 1001) as undelivered
