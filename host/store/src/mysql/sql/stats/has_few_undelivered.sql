-- Whether so few messages are undelivered that their histories can be read.
select count(*) <= 1000
from (select 1 from {table} force index (ended) where phase in ('live', 'held', 'dead') limit 1001) as undelivered
