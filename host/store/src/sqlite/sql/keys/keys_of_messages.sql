-- Returns the keys of some messages, and whether each has a held message: ?1 IDs as JSON.
select
    cast(k.rowid as text) as place, k.head, k.turns, k.free_at, k.failures, k.cause, {now} as now,
    exists (select 1 from {table} as h where h.topic = k.topic and h.key = k.key and h.state = 'held') as has_held
from {keys} as k
where k.rowid in (
    select l.rowid
    from json_each(?1) as e
    cross join {table} as o
    cross join {keys} as l
    where o.id = e.value
        and l.topic = o.topic
        and l.key = o.key
)
