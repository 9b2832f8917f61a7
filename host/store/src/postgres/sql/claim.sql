-- Leases due messages and returns them: $1 topics, $2 slots per topic, $3 lease in milliseconds, $4 largest payload, $5
-- most lost leases, $6 whether to take only first attempts.
-- The array is an InitPlan, which runs once: otherwise a plan could take more rows than the lanes have slots for. The
-- update finds its rows by their place, which does not change while they are locked. now() is right, not
-- clock_timestamp(): with a volatile bound the scan would read every future message of the topic.
update only {table} as m
set state = 'processing',
    attempts = least(coalesce(m.attempts, 0), 2147483646) + 1,
    lapses = least(coalesce(m.lapses, 0), 2147483646) + case when m.state = 'processing' then 1 else 0 end,
    available_at = now() + $3 * interval '1 millisecond',
    -- All rows share one lease id: random bits for each row would take a tenth of the claim.
    lease_id = (select gen_random_uuid()),
    -- The reason tells a person why the message runs again, and the relay that this claim took over a lost lease: an
    -- update cannot return old values.
    reason = case when m.state = 'processing' then 'lapsed' else m.reason end,
    last_error = case when m.state = 'processing' then 'a lease was lost without a result' else m.last_error end
where m.ctid = any (array(
    select due.place
    from (
        select
            asked.topic,
            case
                when exists (select from {control} as c where c.topic = asked.topic and c.key = '' and c.paused_at is not null) then 0
                else asked.slots
            end as slots
        from unnest($1::text[], $2::bigint[]) as asked (topic, slots)
    ) as lane
    cross join lateral (
        select o.ctid as place
        from only {table} as o
        where o.topic = lane.topic
            and o.state in ('pending', 'processing')
            and o.available_at <= now()
            and coalesce(o.lapses, 0)::bigint + case when o.state = 'processing' then 1 else 0 end <= $5
            and (not $6 or {is_first_attempt})
            and {not_cancelled}
        order by o.available_at, o.id
        limit lane.slots
        for update skip locked
    ) as due
))
returning
    m.id,
    m.topic,
    m.key,
    -- The payload is returned uncast, since the producer's bytes must survive whatever the column's type. Up to 2000
    -- stored bytes the payload is small, also unpacked. The length of a larger one is that of the wire form of a
    -- one-column row, less its 12 bytes of head.
    case
        when pg_column_size(m.payload) <= 2000 or octet_length(record_send(row(m.payload))) - 12 <= $4 then m.payload
        -- A binary payload is stored encoded, in at most twice its size.
        when strpos(m.headers::text, 'outboxd-content-type') > 0 and (octet_length(record_send(row(m.payload))) - 24) / 2 <= $4
            then m.payload
    end as payload,
    case when pg_column_size(m.payload) > 2000 then octet_length(record_send(row(m.payload)))::bigint - 12 end as payload_bytes,
    case
        when pg_column_size(m.headers) > 2000 and octet_length(m.headers::text) > greatest($4, {headers_bytes_max}) then null
        else coalesce(m.headers, '{}')
    end as headers,
    m.created_at::timestamptz as created_at,
    m.lease_id,
    m.attempts::bigint as attempts,
    m.lapses::bigint as lapses,
    m.reason is not distinct from 'lapsed' as lapsed,
    coalesce(m.expires_at <= now(), false) as expired,
    {is_first_attempt} as is_first,
    case when m.reason is not null then (m.history -> -1)::text end as last_entry,
    m.expires_at::timestamptz as expires_at,
    now() as now
