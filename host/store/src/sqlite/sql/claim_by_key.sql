-- Leases due messages of topics that are ordered or limited by key and returns them: ?1 lanes as JSON, ?2 slots of the
-- largest lane, ?3 lease in milliseconds, ?4 largest payload, ?5 most lost leases, ?6 due messages to look at per lane,
-- ?7 failures in a row of a key's target after which a single call tries it, ?8 whether to take only first attempts.
-- The statement is claim.sql, except that a message with a key must have its turn. Due messages without a turn are read
-- in vain until they are held.
with clock (now) as materialized (select cast(round(unixepoch('now', 'subsec') * 1000) as integer))
update {table} as m
set state = 'processing',
    attempts = min(m.attempts, 2147483646) + 1,
    lapses = min(m.lapses, 2147483646) + (m.state = 'processing'),
    available_at = (select now from clock) + ?3,
    lease_id = lower(hex(randomblob(16))),
    -- The reason tells a person why the message runs again, and the relay that this claim took over a lost lease: an
    -- update cannot return old values.
    reason = case when m.state = 'processing' then 'lapsed' else m.reason end,
    last_error = case when m.state = 'processing' then 'a lease was lost without a result' else m.last_error end
where m.id in (
    select due.value
    from json_each(?1) as lane,
        json_each((
            select json_group_array(head.id)
            from (
                select w.id
                from (
                    select o.id, o.topic, o.key
                    from {table} as o
                    where o.topic = lane.value ->> 'topic'
                        and o.state in ('pending', 'processing')
                        and o.available_at <= (select now from clock)
                        and o.lapses + (o.state = 'processing') <= ?5
                        and (not ?8 or {is_first_attempt})
                        and {not_cancelled}
                    order by o.available_at, o.id
                    limit ?6
                ) as w
                where w.key is null
                    or exists (
                        select 1
                        from {keys} as k
                        where k.topic = w.topic
                            and k.key = w.key
                            and case
                                -- Turns in an ordered topic are from before it was ordered.
                                when lane.value ->> 'is_ordered' then k.head = w.id and k.turns = '[]'
                                else k.free_at <= (select now from clock)
                                    and (k.failures < ?7 or k.head is w.id)
                                    and exists (select 1 from json_each(k.turns) as t where t.value = w.id)
                            end
                    )
                limit ?2
            ) as head
        )) as due
    where due.key < lane.value ->> 'slots'
        and not exists (
            select 1 from {control} as c where c.topic = lane.value ->> 'topic' and c.key = '' and c.paused_at is not null
        )
)
returning
    id,
    topic,
    key,
    case
        when octet_length(payload) <= ?4 then cast(payload as blob)
        -- A binary payload is stored encoded, in at most twice its size.
        when instr(headers, 'outboxd-content-type') > 0 and (octet_length(payload) - 12) / 2 <= ?4 then cast(payload as blob)
    end as payload,
    octet_length(payload) as payload_bytes,
    case when octet_length(headers) <= max(?4, {headers_bytes_max}) then headers end as headers,
    created_at as created_at_ms,
    lease_id,
    attempts,
    lapses,
    coalesce((select k.failures from {keys} as k where k.topic = {table_unqualified}.topic and k.key = {table_unqualified}.key), 0) as key_failures,
    reason is 'lapsed' as lapsed,
    coalesce(expires_at <= cast(round(unixepoch('now', 'subsec') * 1000) as integer), 0) as expired,
    {is_first_attempt} as is_first,
    case when reason is not null and json_valid(history) then history -> '$[#-1]' end as last_entry,
    cast(expires_at as integer) as expires_at_ms,
    available_at - ?3 as now_ms
