-- When the oldest message that is still kept was delivered.
select (extract(epoch from m.delivered_at) * 1000)::bigint
from {table} as m
where m.state = 'delivered'
    and isfinite(m.delivered_at)
order by m.delivered_at
limit 1
