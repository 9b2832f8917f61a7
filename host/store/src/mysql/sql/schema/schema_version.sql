-- The newest schema version that was applied, and the oldest version whose binaries work with it.
-- The second is the maximum of all rows, because older binaries enable the features only in the row
-- of version 7.
select version, (select max(works_with) from {versions} where version > 0) as works_with
from {versions}
where version > 0
order by version desc
limit 1
