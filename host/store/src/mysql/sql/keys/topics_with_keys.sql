-- The topics that have a key. The scan jumps from one to the next in the index.
select distinct topic
from {keys} force index (free)
order by topic
