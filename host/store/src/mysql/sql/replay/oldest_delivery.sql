-- When the oldest message that is still kept was delivered.
select timestampdiff(microsecond, '1970-01-01', m.ended_at) div 1000
from {table} as m force index (ended)
where m.phase = _binary 'delivered'
    and m.ended_at is not null
order by m.phase, m.ended_at, m.id
limit 1
