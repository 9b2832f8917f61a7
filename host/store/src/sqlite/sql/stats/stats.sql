-- Counts the messages of each topic by state: ?1 as in unfinished_messages.sql.
-- There may be millions of delivered messages, so only the latest 20,000 are counted. If there are
-- more, or a topic has too many unfinished ones, the counts are estimated from a fixed sample of
-- 20,000 rowids. The sample is not evenly spaced, since topics may alternate regularly. No index
-- has the dead letters by topic, so ?1 limits those of all topics together.
-- The last error is the latest by the times in the histories. If those aren't read, it is that of
-- the newest message.
-- SQLite expands a CTE for each reference, and allows 1,000 tables in all. So the later ones pass
-- values on instead of referring to `counted` again.
with recursive clock (now) as materialized (select {now}),
{unfinished_messages},
counted as materialized (
    select
        m.topic,
        count(*) filter (where m.state = 'pending') as pending,
        count(*) filter (where m.state = 'pending' and m.attempts = 0 and m.reason is null and m.available_at > (select now from clock)) as scheduled,
        count(*) filter (where m.state = 'processing') as processing,
        count(*) filter (where m.state = 'held') as held,
        count(*) filter (where m.state = 'dead') as dead,
        count(*) filter (where m.state = 'dead' and m.reason = 'discarded') as discarded,
        min(m.available_at) filter (where m.state in ('pending', 'processing') and m.available_at <= (select now from clock)) as oldest_due,
        max(printf('%020d', coalesce(json_extract(m.history, '$[#-1].at_ms'), 0)) || m.id)
            filter (where m.last_error is not null and not {has_only_waited}) as failed_last,
        {first_held_back} as first_held_back
    from (
        select u.*
        from (
            select * from unfinished
            union all
            select *
            from (
                select m.id, m.topic, m.state, m.attempts, m.available_at, m.reason, m.last_error, {history_if_few}
                from {table} as m
                where m.state = 'dead'
                order by m.dead_at desc
                limit coalesce(?1, -1)
            )
        ) as u
    ) as m
    group by m.topic
),
latest (topic, delivered) as materialized (
    select d.topic, count(*)
    from (select m.topic from {table} as m where m.state = 'delivered' order by m.delivered_at desc limit 20000) as d
    group by d.topic
),
many (is_delivered, is_unfinished, is_dead) as materialized (
    select
        (select total(delivered) from latest) = 20000,
        (max(max(pending + processing, held)) >= ?1) is true,
        (total(dead) >= ?1) is true
    from counted
),
span (first, last, step, is_delivered, is_dead) as materialized (
    select ends.first, ends.last, max((ends.last - ends.first) / 20000, 1), ends.is_delivered, ends.is_dead
    from (
        select
            iif(
                many.is_unfinished or many.is_dead,
                (select min(m.rowid) from {table} as m),
                (select m.rowid from {table} as m where m.state = 'delivered' order by m.delivered_at limit 1)
            ) as first,
            (select max(m.rowid) from {table} as m) as last,
            many.is_delivered,
            many.is_dead
        from many
        where many.is_delivered or many.is_unfinished or many.is_dead
    ) as ends
),
place (step_at, drawn, last, step, is_delivered, is_dead) as (
    select span.first, 1, span.last, span.step, span.is_delivered, span.is_dead from span
    union all
    select step_at + step, drawn * 48271 % 2147483647, last, step, is_delivered, is_dead
    from place
    where step_at + step <= last
),
sampled as materialized (
    select
        m.topic,
        sum(place.is_delivered and m.state = 'delivered') * place.step as delivered,
        sum(m.state = 'pending') * place.step as pending,
        sum(m.state = 'pending' and m.attempts = 0 and m.reason is null and m.available_at > (select now from clock)) * place.step as scheduled,
        sum(m.state = 'held') * place.step as held,
        sum(place.is_dead and m.state = 'dead' and m.reason is not 'discarded') * place.step as letters,
        sum(place.is_dead and m.state = 'dead' and m.reason is 'discarded') * place.step as discarded
    from place
    cross join {table} as m on m.rowid = place.step_at + place.drawn % place.step
    group by m.topic
),
delivered (topic, delivered) as (
    select d.topic, max(d.delivered)
    from (
        select latest.topic, latest.delivered from latest
        union all
        select s.topic, s.delivered from sampled as s where s.delivered > 0
    ) as d
    group by d.topic
),
paused as (
    select c.topic, true as paused from {control} as c where c.key = '' and c.paused_at is not null
)
select
    t.topic,
    max(coalesce(t.pending, 0), iif(t.pending + t.processing >= ?1, coalesce(s.pending, 0), 0)) as pending,
    max(coalesce(t.scheduled, 0), iif(t.pending + t.processing >= ?1, coalesce(s.scheduled, 0), 0)) as scheduled,
    coalesce(t.processing, 0) as processing,
    max(coalesce(t.held, 0), iif(t.held >= ?1, coalesce(s.held, 0), 0)) as held,
    coalesce(t.delivered, 0) as delivered,
    coalesce((select span.step > 1 and span.is_delivered from span), false) as delivered_is_estimate,
    max(coalesce(t.dead - t.discarded, 0), coalesce(s.letters, 0)) + max(coalesce(t.discarded, 0), coalesce(s.discarded, 0)) as dead,
    max(coalesce(t.discarded, 0), coalesce(s.discarded, 0)) as discarded,
    (select now from clock) - max(t.oldest_due, 0) as oldest_due_ms,
    {held_back_ms} as held_back_ms,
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
            -- A key that only waits for its rate limit does not count as paused.
            and k.cause <> 'rate'
            -- A key with a dead head counts as blocked instead.
            and not exists (select 1 from {table} as m where m.id = k.head and m.state = 'dead')
    ) as resting_keys,
    coalesce(t.paused, false) as paused,
    (select f.last_error from {table} as f where f.id = substr(t.failed_last, 21)) as last_error
from (
    select *
    from counted
    full join delivered using (topic)
    full join paused using (topic)
    full join (select topic from sampled where letters + discarded > 0) as older_dead using (topic)
) as t
left join sampled as s on s.topic = t.topic
order by 1
