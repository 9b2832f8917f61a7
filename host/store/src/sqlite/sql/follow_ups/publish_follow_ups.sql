-- Inserts the follow-ups of messages whose lease is still held.
--   ?1 the follow-ups as JSON, each with its payload as a string
insert into {table} (topic, key, payload, headers, available_at)
select
    n.value ->> 'topic',
    n.value ->> 'key',
    n.value ->> 'payload',
    n.value -> 'headers',
    {now} + (n.value ->> 'delay_ms')
from json_each(?1) as n
cross join {table} as m
where m.id = n.value ->> 'id'
    and m.lease_id = n.value ->> 'lease_id'
    and m.state = 'processing'
order by n.key
