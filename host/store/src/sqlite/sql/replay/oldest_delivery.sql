-- When the oldest message that is still kept was delivered.
select cast(m.delivered_at as integer)
from {table} as m
where m.state = 'delivered'
    and m.delivered_at is not null
order by m.delivered_at
limit 1
