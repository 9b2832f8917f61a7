-- The columns that a replay needs in addition to those of a list: ?1 IDs.
-- A cancelled message counts as expired, even before a relay has marked it so.
select
    hex(m.id) as id,
    m.seq,
    m.headers,
    (m.expires_at <= utc_timestamp(6)) is true or coalesce(
        (select 1 from {control} as c where c.topic = m.topic and c.`key` = {own_id}),
        (select 1 from {control} as c where c.topic = m.topic and c.`key` = concat({own_id}, ' spared')),
        (select 1 from {control} as c where c.topic = m.topic and c.`key` = concat({own_id}, ' copied'))
    ) is not null as is_expired
from {table} as m force index (primary)
where m.id in (?1)
