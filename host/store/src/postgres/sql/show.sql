-- One message with all its details: $1 id, $2 largest payload to load.
select
    m.id::text as id,
    coalesce(m.topic, '') as topic,
    m.key,
    coalesce(m.state::text, '') as state,
    coalesce(m.attempts, 0)::bigint as attempts,
    coalesce(m.lapses, 0)::bigint as lapses,
    m.reason,
    m.last_error,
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
    m.dedup_key,
    case when octet_length(m.headers::text) <= {headers_bytes_max} then m.headers::text else '{}' end as headers,
    -- The wire form of a one-column row, less its head (12 bytes, and the version byte of jsonb), has the payload's own
    -- bytes, whatever its type.
    case
        when octet_length(record_send(row(m.payload))) - 12 <= $2
            then substr(record_send(row(m.payload)), case when pg_typeof(m.payload) = 'jsonb'::regtype then 14 else 13 end)
    end as payload,
    octet_length(record_send(row(m.payload)))::bigint - case when pg_typeof(m.payload) = 'jsonb'::regtype then 13 else 12 end
        as payload_bytes,
    coalesce(m.history::text, '[]') as history
from {table} as m
where m.id = $1
