-- On Citus: the number of distributed tables, and whether Citus manages the outbox. Reference
-- tables (model 't') always commit in two phases, and tables without a method or a colocation group
-- stay on the coordinator.
select
    count(*) filter (where partmethod <> 'n' or repmodel <> 't' and colocationid <> 0) as distributed,
    count(*) filter (where logicalrelid = to_regclass({table_literal})) > 0 as manages_outbox
from pg_dist_partition
