-- Copies a message for a replay, unless the copy exists.
--   ?1 ID of the copy
--   ?2 ID of the original
--   ?3 topic
--   ?4 key (null: the original's)
--   ?5 further headers as a JSON object
--   ?6 milliseconds until it is due
insert into {table} (id, topic, `key`, payload, headers, available_at, created_at, expires_at)
select
    ?1, ?3, coalesce(?4, m.`key`), m.payload, json_merge_patch(m.headers, _utf8mb4 ?5),
    utc_timestamp(6) + interval ?6 * 1000 microsecond, m.created_at, if(m.expires_at > utc_timestamp(6), m.expires_at, null)
from {table} as m
left join {table} as e on e.id = ?1
where m.id = ?2
    and e.id is null
