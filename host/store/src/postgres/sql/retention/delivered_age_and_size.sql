-- The age of the oldest delivered message in milliseconds, and the average stored size of the
-- latest 200 in bytes.
select
    (
        select (extract(epoch from now() - greatest(min(m.delivered_at), 'epoch')) * 1000)::bigint
        from only {table} as m
        where m.state = 'delivered'
        having min(m.delivered_at) is not null
    ),
    avg(latest.bytes)::bigint
from (
    select pg_column_size(m.payload) + coalesce(pg_column_size(m.headers), 0) + coalesce(pg_column_size(m.history), 0) as bytes
    from only {table} as m
    where m.state = 'delivered'
    order by m.delivered_at desc
    limit 200
) as latest
