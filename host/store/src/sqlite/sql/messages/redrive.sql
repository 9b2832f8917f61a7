-- Makes dead letters pending again, in the order in which they died.
--   ?1 IDs as JSON
--   ?2 maximum number of messages
--   ?3 milliseconds from one to the next
--   ?4 milliseconds until the first
-- An expiry that has passed is removed, or the message would die again at once. A message that was
-- discarded before its first attempt keeps its delay.
with clock (now) as materialized (select {now}),
chosen as materialized (
    select d.id, row_number() over (order by d.dead_at, d.id) - 1 as place
    from {table} as d
    where d.id in (select value from json_each(?1))
        and d.state = 'dead'
    order by d.dead_at, d.id
    limit ?2
)
update {table} as m
set state = 'pending',
    attempts = 0,
    lapses = 0,
    lease_id = null,
    dead_at = null,
    expires_at = case when m.expires_at <= (select now from clock) then null else m.expires_at end,
    available_at = max(
        (select now from clock) + ?4 + min(chosen.place * ?3, 3153600000000),
        case when m.reason = 'discarded' and m.attempts = 0 and m.history = '[]' then cast(m.available_at as integer) else 0 end
    )
from chosen
where m.id = chosen.id
