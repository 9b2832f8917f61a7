-- The topics in which fan-out copies may be waiting or in flight, each with the topic of their originals. It skips from topic
-- to topic in two indexes.
with recursive live (topic) as (
    select min(topic) from {table_unqualified} where state in ('pending', 'processing')
    union all
    select (select min(m.topic) from {table_unqualified} as m where m.state in ('pending', 'processing') and m.topic > live.topic)
    from live
    where live.topic is not null
),
held (topic) as (
    select min(topic) from {table_unqualified} where state = 'held'
    union all
    select (select min(m.topic) from {table_unqualified} as m where m.state = 'held' and m.topic > held.topic)
    from held
    where held.topic is not null
)
select topic, substr(topic, instr(topic, '/') + 1) as original
from (select topic from live union select topic from held)
where instr(topic, '/') > 0
