-- The newest schema version that was applied, and the oldest version whose binaries work with it.
select version, works_with
from {versions}
where version > 0
order by version desc
limit 1
