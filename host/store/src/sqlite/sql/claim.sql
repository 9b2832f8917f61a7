-- Leases due messages and returns them: ?1 lanes as JSON, ?2 slots of the largest lane, ?3 lease in milliseconds, ?4
-- largest payload, ?5 most lost leases, ?6 whether to take only first attempts. SQLite has no LATERAL: the rowids of each
-- lane come as a JSON array, which is then taken apart.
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
where m.rowid in (
    select due.value
    from json_each(?1) as lane,
        json_each((
            select json_group_array(head.rowid)
            from (
                select o.rowid
                from {table} as o
                where o.topic = lane.value ->> 'topic'
                    and o.state in ('pending', 'processing')
                    and o.available_at <= (select now from clock)
                    and o.lapses + (o.state = 'processing') <= ?5
                    and (not ?6 or {is_first_attempt})
                    and {not_cancelled}
                order by o.available_at, o.id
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
    reason is 'lapsed' as lapsed,
    coalesce(expires_at <= cast(round(unixepoch('now', 'subsec') * 1000) as integer), 0) as expired,
    {is_first_attempt} as is_first,
    case when reason is not null and json_valid(history) then history -> '$[#-1]' end as last_entry,
    cast(expires_at as integer) as expires_at_ms,
    available_at - ?3 as now_ms
