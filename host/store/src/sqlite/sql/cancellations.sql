-- At most ?1 cancellations whose message is not in flight, and whether the message still has to be deleted. The record of a
-- deleted message joins no row, and that of a spared one waits for its first attempt.
select c.topic, c.key, coalesce(m.state <> 'delivered', false) as remains
from {control} as c
left join {table} as m on m.id = replace(c.key, ' spared', '')
where (length(c.key) = 36 or c.key like '% deleted' or c.key like '% spared')
    and (c.key like '% spared' and m.attempts = 0 and m.state in ('pending', 'held')) is not true
    and (m.state = 'processing' and m.available_at > {now}) is not true
limit ?1
