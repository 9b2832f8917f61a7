-- The age of the oldest delivered message in milliseconds, and the average stored size of the
-- latest 200 in bytes.
select
    (
        select timestampdiff(microsecond, ended_at, utc_timestamp(6)) div 1000
        from {table} force index (ended)
        where phase = _binary 'delivered' and ended_at is not null
        order by phase, ended_at
        limit 1
    ),
    cast(avg(latest.bytes) as signed)
from (
    select length(payload) + length(headers) + length(history) as bytes
    from {table} force index (ended)
    where phase = _binary 'delivered'
    order by phase desc, ended_at desc
    limit 200
) as latest
