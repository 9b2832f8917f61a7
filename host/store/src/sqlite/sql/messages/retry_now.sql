-- Makes pending messages due now: ?1 IDs as JSON, ?2 maximum number of messages.
-- An overdue message keeps its due time.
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
