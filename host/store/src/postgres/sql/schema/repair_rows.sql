-- Repairs messages that violate the table's check constraint. They are older than the constraint,
-- which now rejects every update of them.
-- Delivered messages are left out, since they are only ever deleted. So are messages without a
-- topic, which no plugin gets.
update {table} as m
set attempts = greatest(m.attempts, 0),
    lapses = greatest(m.lapses, 0),
    headers = case when jsonb_typeof(m.headers) = 'object' then m.headers else '{}' end,
    history = case when jsonb_typeof(m.history) = 'array' then m.history else '[]' end
where m.id = any (array(
    select o.id
    -- Each of these has an index.
    from (
        select * from {table} where state in ('pending', 'processing')
        union all
        select * from {table} where state = 'held'
        union all
        select * from {table} where state = 'dead'
    ) as o
    where o.topic <> ''
        and (o.attempts < 0 or o.lapses < 0 or jsonb_typeof(o.headers) <> 'object' or jsonb_typeof(o.history) <> 'array')
))
