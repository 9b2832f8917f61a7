-- Records a cancellation of each copy of cancelled messages that is unfinished, or is dead and blocks its key:
-- ?1 topics, ?2 ids.
with topics as materialized (
    select topic
    from (
        {topics_of_copies}
    )
    where original in (select value from json_each(?1))
)
insert into {control} (topic, key)
select topic, id
from (
    select m.topic, m.id, m.headers from topics cross join {table} as m where m.topic = topics.topic and m.state in ('pending', 'processing')
    union all
    select m.topic, m.id, m.headers from topics cross join {table} as m where m.topic = topics.topic and m.state = 'held'
    union all
    select m.topic, m.id, m.headers
    from {keys} as k
    cross join {table} as m
    where substr(k.topic, instr(k.topic, '/') + 1) in (select value from json_each(?1))
        and instr(k.topic, '/') > 0
        and m.id = k.head
        and +m.state = 'dead'
)
where headers ->> '$."outboxd-original"' in (select value from json_each(?2))
on conflict do nothing
