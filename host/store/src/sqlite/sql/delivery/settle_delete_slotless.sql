-- Deletes delivered messages whose lease is still held, except those whose key's slots would have
-- to be updated.
--   ?1 a JSON object of lease IDs by message ID
delete from {table} as m
where (m.id, m.lease_id) in (select s.key, s.value from json_each(?1) as s)
    and m.state = 'processing'
    and (
        m.key is null
        or not exists (select 1 from {keys} as k where k.topic = m.topic and k.key = m.key and (k.head = m.id or k.turns <> '[]'))
    )
