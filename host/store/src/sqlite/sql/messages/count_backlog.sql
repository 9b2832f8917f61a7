-- Counts the messages that are pending or in flight, up to 10,000.
select count(*)
from (select 1 from {table} as m where m.state in ('pending', 'processing') limit 10000)
