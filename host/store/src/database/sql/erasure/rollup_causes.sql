-- The causes in the rollups, of any age.
select distinct cause
from {tallies}
