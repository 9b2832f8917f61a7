-- For each topic, the age in milliseconds of its oldest unfinished message that has failed, and of its oldest held one: ?1
-- as in unfinished.sql.
-- The last entry of the history says how long the message had been failing by then, unless a redrive or a replay followed.
with recursive clock (now) as materialized (select {now}),
{unfinished}
select
    m.topic,
    (select now from clock)
        - min(cast(m.history ->> '$[#-1].at_ms' - coalesce(m.history ->> '$[#-1].wait.failing_ms', 0) as integer))
            filter (where m.history ->> '$[#-1].result' in ('retry', 'released') and m.reason <> 'discarded'),
    (select now from clock) - max(min(cast(m.available_at as integer)) filter (where m.state = 'held' and m.available_at <= (select now from clock)), 0)
from unfinished as m
where m.state = 'held' or m.reason is not null
group by m.topic
