-- The newest schema version that was applied, and the oldest version whose binaries work with it.
select version::bigint as version, works_with::bigint as works_with
from {versions}
order by version desc
limit 1
