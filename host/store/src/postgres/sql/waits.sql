-- For each topic, the age in milliseconds of its oldest unfinished message that has failed, and of its oldest held one: $1
-- as in unfinished.sql.
-- The last entry of the history says how long the message had been failing by then, unless a redrive or a replay followed.
with recursive {unfinished}
select
    coalesce(m.topic, ''),
    (extract(epoch from now()) * 1000)::bigint
        - min((m.entry ->> 'at_ms')::bigint - coalesce((m.entry -> 'wait' ->> 'failing_ms')::bigint, 0))
            filter (where m.entry ->> 'result' in ('retry', 'released') and m.reason <> 'discarded'),
    (extract(epoch from now() - min(greatest(m.available_at, 'epoch')) filter (where m.state = 'held' and m.available_at <= now())) * 1000)::bigint
from (select u.*, u.history -> -1 as entry from unfinished as u where u.state = 'held' or u.reason is not null) as m
group by m.topic
