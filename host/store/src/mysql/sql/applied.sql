-- The newest applied version, and the oldest version whose binaries work on it.
select version, works_with
from {versions}
where version > 0
order by version desc
limit 1
