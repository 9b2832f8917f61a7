-- Leases and returns the messages that a claim by key has chosen.
--   ?1 their IDs as JSON
--   ?2 lease ID
--   ?3 lease in milliseconds
--   ?4 maximum payload size
with clock (now) as materialized (select {now})
update {table} as m
{set_lease},
    lease_id = ?2
where m.id in (select value from json_each(?1))
returning
    {claimed_columns}
