-- The columns that a replay needs in addition to those of a list: ?1 IDs as JSON.
-- A cancelled message counts as expired, even before a relay has marked it so.
select
    m.id,
    m.rowid as seq,
    m.headers,
    (m.expires_at <= {now}) is true
        or exists (select 1 from {control} as c where c.topic = m.topic and c.key in (m.id, m.id || ' spared', m.id || ' copied'))
        as is_expired
from {table} as m
where m.id in (select value from json_each(?1))
