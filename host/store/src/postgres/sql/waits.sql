-- For each topic, the age in milliseconds of its oldest unfinished message that has failed, and of its oldest held one.
-- The last entry of the history says how long the message had been failing by then, unless a redrive or a replay followed.
with unfinished as (
    select m.topic, m.state, m.available_at, m.reason, m.history -> -1 as entry
    from only {table} as m
    where m.state in ('pending', 'processing')
        and m.reason is not null
    union all
    select m.topic, m.state, m.available_at, m.reason, m.history -> -1 as entry
    from only {table} as m
    where m.state = 'held'
)
select
    coalesce(m.topic, ''),
    (extract(epoch from now()) * 1000)::bigint
        - min((m.entry ->> 'at_ms')::bigint - coalesce((m.entry -> 'wait' ->> 'failing_ms')::bigint, 0))
            filter (where m.entry ->> 'result' in ('retry', 'released') and m.reason <> 'discarded'),
    (extract(epoch from now() - min(greatest(m.available_at, 'epoch')) filter (where m.state = 'held' and m.available_at <= now())) * 1000)::bigint
from unfinished as m
group by m.topic
