-- Clears the dedup key of earlier copies that have finished, expired or been cancelled, so that
-- they don't suppress a new copy.
--   ?1 the new copies as a union of new_copy_row.sql
--   ?2 copy_dedup_key.sql
-- The lookup never uses null, for which MySQL 8.0.19 reads and locks every row without a dedup key.
update (?1) as n
straight_join {table} as o force index (primary) on o.id = n.original_id
straight_join {table} as m force index (dedup) on o.dedup_key is not null and m.dedup_key = coalesce(?2, '') and m.topic = n.topic
set m.dedup_key = null
where m.state in ('delivered', 'dead') or m.expires_at <= utc_timestamp(6) or not ({not_cancelled})
