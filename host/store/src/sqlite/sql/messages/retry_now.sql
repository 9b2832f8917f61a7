-- Makes pending messages due now: ?1 ids as JSON, ?2 most messages. An overdue message keeps its place.
update {table} as m
set available_at = min(m.available_at, {now})
where m.id in (
    select p.id
    from {table} as p
    where p.id in (select value from json_each(?1))
        and p.state = 'pending'
    order by p.id
    limit ?2
)
