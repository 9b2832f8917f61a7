-- Lists the messages of the topics $1 that were replaced after they had reached their maximum wait.
-- Each still gets one attempt, and is listed until then (`Kind::PastMaxWait` in cancellations.rs).
select c.topic, m.id::text, m.key::text, m.headers::text
from {control} as c
cross join lateral (
    select l.id, l.key, l.headers, l.state, l.attempts
    from {table} as l
    where l.id = case when c.key ~ '^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12} spared$' then left(c.key, 36)::uuid end
    limit 1
) as m
where c.topic = any ($1::text[])
    and m.attempts = 0
    and m.state in ('pending', 'held')
