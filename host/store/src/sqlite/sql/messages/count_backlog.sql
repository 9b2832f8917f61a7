-- The number of messages that wait for an attempt or are in one, 10,000 at most.
select count(*)
from (select 1 from {table} as m where m.state in ('pending', 'processing') limit 10000)
