-- Makes delayed messages due now, unless their due time has changed or they are locked.
--   $1 IDs
--   $2 their expected due times in microseconds
update only {table} as m
set available_at = now()
where {async_commit} and m.ctid = any (array(
    select unmoved.place
    from unnest($1::uuid[], $2::bigint[]) as asked (id, due_us)
    cross join lateral (
        select o.ctid as place
        from only {table} as o
        where o.id = asked.id
            and o.state || '' = 'pending'
            and (extract(epoch from o.available_at::timestamptz) * 1000000)::bigint = asked.due_us
        for update skip locked
    ) as unmoved
))
