-- One row of the copies that free_dedup_keys.sql and publish_copies.sql read:
--   ?1 ID of the locked original
--   ?2 topic
--   ?3 key, or null to keep the original's
--   ?4 headers to add, as a JSON object
--   ?5 what its dedup key covers beside the original's
select ?1 as original_id, ?2 as topic, ?3 as `key`, ?4 as headers, ?5 as dedup_scope
