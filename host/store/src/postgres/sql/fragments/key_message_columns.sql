-- The columns of message o that a claim needs to plan its key.
o.id::text as id,
o.ctid::text || ' ' || o.xmin::text as message_version,
(date_part('epoch', least(greatest(o.available_at, 'epoch'), '9999-12-31 00:00:00+00')) * 1000000)::bigint as due_us,
o.seq::bigint as seq,
o.state::text as state,
(o.available_at <= now()) is true as is_due,
{is_first_attempt} as is_first,
o.reason is null as is_new,
(o.expires_at <= now()) is true as is_expired,
coalesce(o.lapses, 0)::bigint + case when o.state = 'processing' then 1 else 0 end as lapses,
not {not_cancelled} as is_barred,
{has_large_headers} as has_large_headers
