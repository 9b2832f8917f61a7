-- Lists the causes of failures that occur in the rollups, of any age.
select distinct cause
from {tallies}
where slot_ms > 0
