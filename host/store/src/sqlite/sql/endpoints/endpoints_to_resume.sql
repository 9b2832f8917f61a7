-- Lists the endpoints that still wait in topic ?1 because of a failure, although they were changed
-- and have not failed since.
select e.id, e.revision
from {keys} as k
cross join {endpoints} as e on e.id = k.key
where k.topic = ?1
    and e.state = 'enabled'
    and e.failing_since is null
    and e.revision > 1
    and case
        when k.free_at > {now} then k.cause in ('retry-after', 'failures')
        else exists (select 1 from {table} as m where m.id = k.head and m.state = 'pending' and m.attempts > 0 and m.available_at > {now})
    end
