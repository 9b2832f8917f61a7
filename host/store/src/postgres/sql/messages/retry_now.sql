-- Makes pending messages due now: $1 IDs, $2 maximum number of messages.
-- An overdue message keeps its due time.
update {table} as m
set available_at = least(m.available_at, now())
where m.id = any (array(
    select p.id
    from {table} as p
    where p.id = any ($1::uuid[])
        and p.state = 'pending'
    order by p.id
    limit $2
    for update
))
    and m.state = 'pending'
