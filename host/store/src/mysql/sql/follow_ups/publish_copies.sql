-- Inserts the fan-out copies of messages that are already locked.
--   ?1 the new copies as a union of new_copy_row.sql
--   ?2 copy_dedup_key.sql
-- A copy is skipped if an earlier one still has its dedup key. This runs after free_dedup_keys.sql,
-- and looks dedup keys up in the same way.
insert into {table} (topic, `key`, payload, headers, dedup_key, created_at, expires_at)
select
    n.topic,
    coalesce(n.`key`, o.`key`),
    o.payload,
    json_merge_patch(o.headers, convert(n.headers using utf8mb4)),
    ?2,
    o.created_at,
    o.expires_at
from (?1) as n
straight_join {table} as o force index (primary) on o.id = n.original_id
left join {table} as e force index (dedup) on o.dedup_key is not null and e.dedup_key = coalesce(?2, '') and e.topic = n.topic
where e.id is null
