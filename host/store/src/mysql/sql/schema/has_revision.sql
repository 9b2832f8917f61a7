-- Returns a row if revision ?1 of a procedure was recorded: see record_revision.sql.
select 1
from {versions}
where version = -?1
