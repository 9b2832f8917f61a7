-- Takes the dedup key from earlier copies that have ended or expired, so that they suppress no new copy: ?1 ids of locked
-- originals, ?2 topic of the copies.
update {table} as m force index (primary)
straight_join {table} as e force index (dedup) on e.dedup_key = m.dedup_key and e.topic = ?2
set e.dedup_key = null
where m.id in (?1)
    and (e.state in ('delivered', 'dead') or e.expires_at <= utc_timestamp(6))
