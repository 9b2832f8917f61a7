-- The newest schema version that was applied, and the oldest version whose binaries work with it.
-- The second is the maximum of all rows, because older binaries enable the features only in the row
-- of version 7.
select version as version, (select max(works_with) from {versions}) as works_with
from {versions}
order by version desc
limit 1
