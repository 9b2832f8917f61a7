-- Lists the keys of topics that are ordered or limited by key, each with the message at its head,
-- longest wait first.
--   ?1 topic (null: any)
--   ?2 state (null: any)
--   ?3 maximum number of keys
-- key_depth.sql counts their messages.
select *
from (
    select
        k.topic,
        k.`key`,
        lower(insert(insert(insert(insert(hex(k.head), 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-')) as head,
        case
            when k.rests and not m.state <=> 'dead' then 'paused'
            when k.head is null then 'ready'
            when m.state in ('pending', 'held') then if(m.available_at > utc_timestamp(6), 'waiting', 'ready')
            when m.state = 'processing' then 'processing'
            else 'blocked'
        end as state,
        -- If the head was deleted, its times are unknown.
        coalesce(timestampdiff(microsecond, '1970-01-01', case
            when k.head is null then least(k.free_at, utc_timestamp(6))
            when m.state = 'dead' then m.dead_at
            else m.created_at
        end) div 1000, 0) as since_ms,
        -- The cause of a pause is more useful than the reason for the last failure.
        if(k.rests and not m.state <=> 'dead', k.cause, m.reason) as reason,
        m.last_error as error,
        timestampdiff(microsecond, utc_timestamp(6), case
            when k.rests and not m.state <=> 'dead' then k.free_at
            when m.state = 'pending' and m.available_at > utc_timestamp(6) then m.available_at
        end) div 1000 as due_in_ms,
        0 as depth
    from (select topic, `key`, head, free_at, cause, free_at > utc_timestamp(6) as rests from {keys}) as k
    left join {table} as m on m.id = k.head
    where ?1 is null or k.topic = ?1
) as listed
where ?2 is null or state = ?2
order by since_ms, topic, `key`
limit ?3
