-- Deletes checkpoints that outlived a delivery, because the last plugin version never read them.
--   $1 IDs
-- It is not part of requeue.sql, since schema 4 lacks the column.
update {table} as m
set checkpoint = null
where m.id = any ($1::uuid[])
    and m.state || '' = 'delivered'
    and m.checkpoint is not null
