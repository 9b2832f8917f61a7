-- The newest schema version that was applied, and the oldest version whose binaries work with it.
select version, works_with
from {versions}
order by version desc
limit 1
