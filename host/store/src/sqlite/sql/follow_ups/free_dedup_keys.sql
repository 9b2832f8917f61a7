-- Clears the dedup key of earlier copies that have finished or expired, so that they don't suppress
-- a new copy.
--   ?1 the new copies as JSON
update {table}
set dedup_key = null
where id in (
    select e.id
    from json_each(?1) as n
    cross join {table} as m
    cross join {table} as e
    where m.id = n.value ->> 'id'
        and m.lease_id = n.value ->> 'lease_id'
        and m.state = 'processing'
        and e.dedup_key = (n.value ->> 'dedup_scope') || m.dedup_key
        and e.topic = n.value ->> 'topic'
        and (e.state in ('delivered', 'dead') or e.expires_at <= {now})
)
