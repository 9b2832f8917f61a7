-- The age of the oldest delivered message in milliseconds, and the average stored size of the
-- latest 200 in bytes.
select
    {now}
        - (select cast(min(m.delivered_at) as integer) from {table} as m where m.state = 'delivered'),
    cast(avg(latest.bytes) as integer)
from (
    select octet_length(m.payload) + octet_length(m.headers) + octet_length(m.history) as bytes
    from {table} as m
    where m.state = 'delivered'
    order by m.delivered_at desc
    limit 200
) as latest
