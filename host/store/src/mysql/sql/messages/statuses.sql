-- The facts that decide whether an action applies to a message: ?1 IDs.
select
    hex(m.id) as id,
    m.state,
    m.reason,
    m.attempts,
    timestampdiff(microsecond, '1970-01-01', m.dead_at) div 1000 as dead_at_ms,
    (m.available_at <= utc_timestamp(6)) is true as is_due,
    (m.expires_at <= utc_timestamp(6)) is true as is_expired,
    m.id <=> (select k.head from {keys} as k where k.topic = m.topic and k.`key` = m.`key`) as is_head,
    (m.`key` is not null and m.available_at <= utc_timestamp(6) + interval 1 second) is true as may_become_head
from {table} as m force index (primary)
where m.id in (?1)
order by m.id
