-- Leases and returns the next messages of ordered keys, to which a settle has just passed a slot
-- (successors.rs).
--   ?1 their IDs as JSON
--   ?2 the topics to claim from as JSON
--   ?3 lease in milliseconds
--   ?4 maximum payload size
--   ?5 lease ID
with clock (now) as materialized (select {now})
update {table} as m
{set_lease},
    lease_id = ?5
where m.rowid in (
    select o.rowid
    from json_each(?1) as promoted
    cross join {table} as o
    where o.id = promoted.value
        and +o.topic in (select value from json_each(?2))
        and +o.state = 'pending'
        and o.available_at <= (select now from clock)
        and o.lapses = 0
        and octet_length(o.headers) <= {large_headers_bytes}
        and {fits_in_memory}
        and {is_first_attempt}
        and not exists (select 1 from {control} as c where c.topic = o.topic and c.key = '' and c.paused_at is not null)
        and {not_cancelled}
)
returning
    {claimed_columns},
    {blocks_key}
