-- Finds the copies and follow-ups that descend from cancelled messages.
--   ?1 topics of the cancelled messages
--   ?2 their IDs
--   ?3 the keys of cancelled series of follow-ups
--   ?4 the earliest time at which a dead copy died, in milliseconds since the epoch (null: no dead
--      copies)
with topics as materialized (select value as topic from json_each(?1)),
copy_topics as materialized (
    select topic
    from (
        {topics_of_copies}
    )
    where original in topics or original = '@endpoints'
),
ids as materialized (select value from json_each(?2))
select topic, id, state = 'dead', headers
from (
    select m.topic, m.id, m.state, m.headers
    from copy_topics as t
    cross join {table} as m
    where m.topic = t.topic and m.state in ('pending', 'processing')
    union all
    select m.topic, m.id, m.state, m.headers from copy_topics as t cross join {table} as m where m.topic = t.topic and m.state = 'held'
    union all
    select m.topic, m.id, m.state, m.headers from {table} as m where m.state = 'dead' and m.dead_at >= ?4 and instr(m.topic, '/') > 0
    union all
    select m.topic, m.id, m.state, m.headers
    from topics as t
    cross join json_each(?3) as k
    cross join {table} as m
    where m.topic = t.topic and m.key = k.value and m.state in ('pending', 'held')
    union all
    select m.topic, m.id, m.state, m.headers
    from topics as t
    cross join {table} as m
    where ?3 <> '[]'
        and m.topic = t.topic
        and m.state in ('pending', 'processing')
        and +m.state = 'processing'
        and m.available_at <= {lease_horizon}
)
where case when json_valid(headers) then
    headers ->> '$."outboxd-original"' in ids or headers ->> '$."outboxd-via"' in ids or headers ->> '$."outboxd-series"' in ids
end
