-- Whether the outbox is co-located with the application's table. Null if that is not distributed,
-- and no row if the outbox is missing.
select colocationid = (select colocationid from pg_dist_partition where logicalrelid = to_regclass({colocate_with_literal}) and partmethod = 'h')
from pg_dist_partition
where logicalrelid = to_regclass({table_literal})
