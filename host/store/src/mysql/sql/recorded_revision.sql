-- Returns a row if revision ?1 of the procedures, or a later one, was recorded: see record_revision.sql.
select 1
from {versions}
where version <= -?1
