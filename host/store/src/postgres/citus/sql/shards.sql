-- One row for each placement of each shard of the outbox, with its node and the matching shards of
-- the outbox's other tables. The shard of a table that is no longer co-located is null.
with colocated as (
    select s.logicalrelid, s.shardid, s.shardminvalue
    from pg_dist_shard as s
    join pg_dist_partition as t using (logicalrelid)
    where t.colocationid = (select colocationid from pg_dist_partition where logicalrelid = to_regclass({table_literal}) and partmethod = 'h')
)
select
    m.shardid as id,
    k.shardid as keys,
    i.shardid as interventions,
    t.shardid as tallies,
    (select min(shardid) from pg_dist_shard where logicalrelid = to_regclass({control_literal})) as control,
    n.nodename as host,
    n.nodeport as port,
    n.groupid = (select groupid from pg_dist_local_group) as is_here,
    n.hasmetadata and n.isactive as has_metadata
from colocated as m
left join colocated as k on k.shardminvalue = m.shardminvalue and k.logicalrelid = to_regclass({keys_literal})
left join colocated as i on i.shardminvalue = m.shardminvalue and i.logicalrelid = to_regclass({interventions_literal})
left join colocated as t on t.shardminvalue = m.shardminvalue and t.logicalrelid = to_regclass({tallies_literal})
join pg_dist_placement as p on p.shardid = m.shardid
join pg_dist_node as n on n.groupid = p.groupid and n.noderole = 'primary'
where m.logicalrelid = to_regclass({table_literal})
order by m.shardid
