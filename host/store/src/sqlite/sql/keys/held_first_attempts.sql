-- Returns the held messages of a key that have had no attempt yet.
--   ?1 the key's rowid
--   ?2 how many of the oldest
--   ?3 how many of the newest
with clock (now) as materialized (select {now})
select *
from (
    select {key_message_columns}
    from {table} as o
    where o.topic = (select k.topic from {keys} as k where k.rowid = ?1)
        and o.key = (select k.key from {keys} as k where k.rowid = ?1)
        and o.state = 'held'
        and {is_first_attempt}
    order by o.rowid
    limit ?2
)
union all
select *
from (
    select {key_message_columns}
    from {table} as o
    where o.topic = (select k.topic from {keys} as k where k.rowid = ?1)
        and o.key = (select k.key from {keys} as k where k.rowid = ?1)
        and o.state = 'held'
        and {is_first_attempt}
    order by o.rowid desc
    limit ?3
)
