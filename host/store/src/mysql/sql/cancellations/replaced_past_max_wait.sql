-- Lists the messages of the topics ?1 that were replaced after they had reached their maximum wait.
-- Each still gets one attempt, and is listed until then (`Kind::PastMaxWait` in cancellations.rs).
select c.topic, hex(m.id), m.`key`, m.headers
from {control} as c
straight_join {table} as m force index (primary) on m.id = unhex(replace(left(c.`key`, 36), '-', ''))
where c.topic in (?1)
    and c.`key` like '% spared'
    and m.attempts = 0
    and m.state in ('pending', 'held')
