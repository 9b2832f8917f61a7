-- Lists the topics that have rows in the keys table. The scan skips from topic to topic in the
-- index.
select distinct topic
from {keys} force index (free)
order by topic
