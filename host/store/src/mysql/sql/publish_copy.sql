-- Copies a locked message: ?1 id, ?2 topic of the copy, ?3 the header that names the original, as a JSON object.
insert into {table} (topic, `key`, payload, headers, created_at, expires_at)
select ?2, m.`key`, m.payload, json_merge_patch(m.headers, _utf8mb4 ?3), m.created_at, m.expires_at
from {table} as m
where m.id = ?1
