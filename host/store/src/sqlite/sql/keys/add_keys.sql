-- Adds a row for each key of a due message that has none yet.
--   ?1 lanes as JSON
--   ?2 due messages to read per lane
--   ?3 whether only first attempts count as due
with clock (now) as materialized (select {now})
insert into {keys} (topic, key, free_at)
select distinct o.topic, o.key, (select now from clock)
from json_each(?1) as lane,
    json_each((
        select json_group_array(head.id)
        from (
            select o.id
            from {table} as o
            where o.topic = lane.value ->> 'topic'
                and o.state in ('pending', 'processing')
                and (o.available_at, o.id) >= (lane.value ->> 'due_ms', lane.value ->> 'id')
                and o.available_at <= (select now from clock)
                and (not ?3 or {is_first_attempt})
            order by o.available_at, o.id
            limit ?2
        ) as head
    )) as due
cross join {table} as o
where o.id = due.value
    and o.key is not null
on conflict do nothing
