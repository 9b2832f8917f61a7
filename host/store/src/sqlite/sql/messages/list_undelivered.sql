-- Like list_messages.sql, for undelivered messages. It finds them through their small indexes, so
-- the number of delivered messages doesn't matter.
select
    {summary_columns},
    m.last_error
from {table} as m
where m.rowid in (
        select o.rowid from {table} as o where o.state in ('pending', 'processing') and coalesce(?1, 'pending') in ('pending', 'processing')
        union all
        select o.rowid from {table} as o where o.state = 'held' and coalesce(?1, 'held') = 'held'
        union all
        select o.rowid from {table} as o where o.state = 'dead' and coalesce(?1, 'dead') = 'dead'
    )
    and (?1 is null or m.state = ?1)
    and (?2 is null or m.topic = ?2)
    and (?3 is null or m.reason = ?3)
    and (?4 is null or m.id < ?4)
order by m.id desc
limit ?5
