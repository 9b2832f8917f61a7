-- A lower bound for the age of the snapshot `oldest`, in seconds: the time since the delivery of a
-- message that a later transaction wrote. It checks one message for each power of two in seconds.
(
    select max(extract(epoch from clock_timestamp() - m.delivered_at))::float8
    from generate_series(3, 20) as power
    cross join lateral (
        select d.xmin as written_by, d.delivered_at
        from only {table} as d
        where d.state = 'delivered'
            and d.delivered_at >= now() - 2 ^ power * interval '1 second'
        order by d.delivered_at
        limit 1
    ) as m
    where age(m.written_by) between 0 and oldest.xids
)
