-- The `seq` of the latest messages, which a relay polls to notice new ones. It needs more than the
-- highest, because a transaction that commits late may add a lower one.
select seq
from {table} force index (published)
order by seq desc
limit 16
