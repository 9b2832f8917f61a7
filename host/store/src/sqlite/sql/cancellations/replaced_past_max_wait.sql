-- Lists the messages of the topics ?1 that were replaced after they had reached their maximum wait.
-- Each still gets one attempt, and is listed until then (`Kind::PastMaxWait` in cancellations.rs).
select c.topic, m.id, m.key, m.headers
from {control} as c
cross join {table} as m on m.id = substr(c.key, 1, 36)
where c.topic in (select value from json_each(?1))
    and c.key like '% spared'
    and m.attempts = 0
    and +m.state in ('pending', 'held')
