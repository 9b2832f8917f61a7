-- The places of the latest messages. A transaction that commits late may add one below the highest.
select seq
from {table} force index (published)
order by seq desc
limit 16
