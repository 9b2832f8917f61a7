-- The columns that a replay needs in addition to those of a list: $1 IDs.
-- A cancelled message counts as expired, even before a relay has marked it so.
select
    m.id::text,
    m.seq,
    coalesce(m.headers::text, '{}') as headers,
    (m.expires_at <= now()) is true or (
        select true
        from {control} as c
        where c.topic = m.topic and c.key = any (array[m.id::text, m.id || ' spared', m.id || ' copied'])
        limit 1
    ) is true as is_expired
from {table} as m
where m.id = any ($1::uuid[])
