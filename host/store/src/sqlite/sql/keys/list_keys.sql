-- Lists the keys of topics that are ordered or limited by key, each with the message at its head,
-- longest wait first.
--   ?1 topic (null: any)
--   ?2 state (null: any)
--   ?3 maximum number of keys
--   ?4 maximum number of waiting messages to count per key
with clock (now) as materialized (select {now})
select topic, key, state, head, since_ms, reason, error, due_in_ms,
    (
        select count(*)
        from (
            select 1
            from {table} as o
            where o.topic = found.topic
                and o.key = found.key
                and o.state in ('pending', 'held')
                and o.id is not found.head
            limit ?4
        ) as behind
    ) as depth
from (
    select
        k.topic,
        k.key,
        k.head,
        case
            when k.free_at > (select now from clock) and m.state is not 'dead' then 'paused'
            when k.head is null then 'ready'
            when m.state in ('pending', 'held') and m.available_at > (select now from clock) then 'waiting'
            when m.state in ('pending', 'held') then 'ready'
            when m.state = 'processing' then 'processing'
            else 'blocked'
        end as state,
        -- If the head was deleted, its times are unknown.
        coalesce(case
            when k.head is null then min(k.free_at, (select now from clock))
            when m.state = 'dead' then cast(m.dead_at as integer)
            else m.created_at
        end, 0) as since_ms,
        -- The cause of a pause is more useful than the reason for the last failure.
        case when k.free_at > (select now from clock) and m.state is not 'dead' then k.cause else m.reason end as reason,
        m.last_error as error,
        case
            when k.free_at > (select now from clock) and m.state is not 'dead' then k.free_at - (select now from clock)
            when m.state = 'pending' and m.available_at > (select now from clock) then m.available_at - (select now from clock)
        end as due_in_ms
    from {keys} as k
    left join {table} as m on m.id = k.head
    where ?1 is null or k.topic = ?1
) as found
where ?2 is null or found.state = ?2
order by since_ms, topic, key
limit ?3
