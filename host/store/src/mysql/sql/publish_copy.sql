-- Copies a locked message: ?1 id, ?2 topic of the copy, ?3 the header that names the original, as a JSON object. The copy
-- is skipped if an earlier one still has its dedup key. It follows free_dedup_keys.sql.
insert into {table} (topic, `key`, payload, headers, dedup_key, created_at, expires_at)
select ?2, m.`key`, m.payload, json_merge_patch(m.headers, _utf8mb4 ?3), m.dedup_key, m.created_at, m.expires_at
from {table} as m
left join {table} as e force index (dedup) on e.dedup_key = m.dedup_key and e.topic = ?2
where m.id = ?1
    and e.id is null
