-- The columns of a message in a list, except last_error, which some statements shorten.
m.id::text as id,
coalesce(m.topic, '') as topic,
m.key,
coalesce(m.state::text, '') as state,
coalesce(m.attempts, 0)::bigint as attempts,
coalesce(m.lapses, 0)::bigint as lapses,
m.reason,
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
end as dead_at_ms
