-- The numbers of each topic. Undelivered messages are found by their small indexes and counted. Delivered ones are most
-- of the table, by the million: the latest 20,000 are counted, and if there are more, a fixed sample of as many rowids
-- stands for all. The sample is not evenly spaced, since topics may come in turns. The last error is the one that was
-- written last, by the times in the history.
with recursive clock (now) as materialized (select {now}),
latest (topic, delivered) as materialized (
    select d.topic, count(*)
    from (select m.topic from {table} as m where m.state = 'delivered' order by m.delivered_at desc limit 20000) as d
    group by d.topic
),
span (first, last, step) as materialized (
    select ends.first, ends.last, max((ends.last - ends.first) / 20000, 1)
    from (
        select
            (select m.rowid from {table} as m where m.state = 'delivered' order by m.delivered_at limit 1) as first,
            (select max(m.rowid) from {table} as m) as last
    ) as ends
    where (select sum(latest.delivered) from latest) = 20000
),
place (step_at, drawn) as (
    select span.first, 1 from span
    union all
    select place.step_at + span.step, place.drawn * 48271 % 2147483647
    from place
    cross join span
    where place.step_at + span.step <= span.last
),
delivered (topic, delivered) as (
    select d.topic, max(d.delivered)
    from (
        select latest.topic, latest.delivered from latest
        union all
        select m.topic, count(*) * span.step
        from place
        cross join span
        cross join {table} as m on m.rowid = place.step_at + place.drawn % span.step
        where m.state = 'delivered'
        group by m.topic
    ) as d
    group by d.topic
),
counted as (
    select
        part.topic,
        sum(part.pending) as pending,
        sum(part.scheduled) as scheduled,
        sum(part.processing) as processing,
        sum(part.held) as held,
        sum(part.dead) as dead,
        sum(part.discarded) as discarded,
        min(part.oldest_due) as oldest_due,
        max(part.failed_last) as failed_last
    from (
        select
            m.topic,
            count(*) filter (where m.state = 'pending') as pending,
            count(*) filter (
                where m.state = 'pending' and m.attempts = 0 and m.reason is null and m.available_at > (select now from clock)
            ) as scheduled,
            count(*) filter (where m.state = 'processing') as processing,
            0 as held,
            0 as dead,
            0 as discarded,
            min(m.available_at) filter (where m.available_at <= (select now from clock)) as oldest_due,
            max(printf('%020d', coalesce(json_extract(m.history, '$[#-1].at_ms'), 0)) || m.id) filter (where m.last_error is not null) as failed_last
        from {table} as m
        where m.state in ('pending', 'processing')
        group by m.topic
        union all
        select
            m.topic, 0, 0, 0, count(*), 0, 0, null,
            max(printf('%020d', coalesce(json_extract(m.history, '$[#-1].at_ms'), 0)) || m.id) filter (where m.last_error is not null)
        from {table} as m
        where m.state = 'held'
        group by m.topic
        union all
        select
            m.topic, 0, 0, 0, 0, count(*), count(*) filter (where m.reason = 'discarded'), null,
            max(printf('%020d', coalesce(json_extract(m.history, '$[#-1].at_ms'), 0)) || m.id) filter (where m.last_error is not null)
        from {table} as m
        where m.state = 'dead'
        group by m.topic
    ) as part
    group by part.topic
),
paused as (
    select c.topic, true as paused from {control} as c where c.key = '' and c.paused_at is not null
)
select
    t.topic,
    coalesce(t.pending, 0) as pending,
    coalesce(t.scheduled, 0) as scheduled,
    coalesce(t.processing, 0) as processing,
    coalesce(t.held, 0) as held,
    coalesce(t.delivered, 0) as delivered,
    coalesce((select span.step > 1 from span), false) as delivered_is_estimate,
    coalesce(t.dead, 0) as dead,
    coalesce(t.discarded, 0) as discarded,
    (select now from clock) - max(t.oldest_due, 0) as oldest_due_ms,
    (
        select count(*)
        from {keys} as k
        where k.topic = t.topic
            and k.head is not null
            -- The head is dead, or was deleted.
            and not exists (select 1 from {table} as m where m.id = k.head and m.state in ('pending', 'processing', 'held'))
    ) as blocked_keys,
    (
        select count(*)
        from {keys} as k
        where k.topic = t.topic
            and k.free_at > (select now from clock)
            -- A key whose calls are only spaced does not count as resting.
            and k.cause <> 'rate'
            -- A key with a dead head counts as blocked instead.
            and not exists (select 1 from {table} as m where m.id = k.head and m.state = 'dead')
    ) as resting_keys,
    coalesce(t.paused, false) as paused,
    (select f.last_error from {table} as f where f.id = substr(t.failed_last, 21)) as last_error
from (select * from counted full join delivered using (topic) full join paused using (topic)) as t
order by 1
