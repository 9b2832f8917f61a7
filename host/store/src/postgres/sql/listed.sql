-- Messages with their latest attempts, newest first: $1 ids, $2 most characters of an error, $3 of a payload.
select
    m.id::text as id,
    coalesce(m.topic, '') as topic,
    m.key,
    coalesce(m.state::text, '') as state,
    coalesce(m.attempts, 0)::bigint as attempts,
    coalesce(m.lapses, 0)::bigint as lapses,
    m.reason,
    left(m.last_error, $2::integer) as last_error,
    (extract(epoch from least(greatest(m.created_at, 'epoch'), '9999-12-31 00:00:00+00')) * 1000)::bigint as created_at_ms,
    (extract(epoch from least(greatest(m.available_at, 'epoch'), '9999-12-31 00:00:00+00')) * 1000)::bigint as available_at_ms,
    case
        when m.expires_at is not null
            then (extract(epoch from least(greatest(m.expires_at, 'epoch'), '9999-12-31 00:00:00+00')) * 1000)::bigint
    end as expires_at_ms,
    case
        when m.delivered_at is not null
            then (extract(epoch from least(greatest(m.delivered_at, 'epoch'), '9999-12-31 00:00:00+00')) * 1000)::bigint
    end as delivered_at_ms,
    case
        when m.dead_at is not null
            then (extract(epoch from least(greatest(m.dead_at, 'epoch'), '9999-12-31 00:00:00+00')) * 1000)::bigint
    end as dead_at_ms,
    case when jsonb_typeof(h.entry) = 'object' then (h.entry - '{error,response}'::text[])::text end as latest,
    case when $3 > 0 then left(m.payload::text, $3::integer) end as payload_start
from {table} as m
-- The offset makes the server unpack the history only once.
cross join lateral (select m.history -> -1 as entry offset 0) as h
where m.id = any ($1::uuid[])
order by m.id desc
