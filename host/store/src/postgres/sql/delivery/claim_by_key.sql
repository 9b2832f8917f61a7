-- Like claim.sql, for topics that are ordered or limited by key. A message with a key must have one
-- of the key's slots. Due messages without a slot are read and skipped until they are held.
--   $1 topics
--   $2 slots per topic
--   $3 lease in milliseconds
--   $4 maximum payload size
--   $5 maximum number of lease expiries
--   $6 due messages to read per topic
--   $7 consecutive failures that open a key's circuit breaker
--   $8 which topics are ordered
--   $9 whether to take only first attempts
--   $10 and $11 the due time and ID to start at
-- While a key's circuit breaker is open, only its head is claimed, as a probe.
update only {table} as m
{set_lease},
    -- All rows share one lease ID: random bits for each row would take a tenth of the claim.
    lease_id = (select gen_random_uuid())
where {async_commit} and m.ctid = any (array(
    select due.place
    from (
        select due.*, count(*) filter (where due.is_large) over (rows unbounded preceding) as large_so_far
        from (
            select
                asked.topic,
                asked.due_us,
                asked.id,
                asked.is_ordered,
                case
                    when exists (select from {control} as c where c.topic = asked.topic and c.key = '' and c.paused_at is not null) then 0
                    else asked.slots
                end as slots
            from unnest($1::text[], $2::bigint[], $8::boolean[], $10::bigint[], $11::uuid[]) as asked (topic, slots, is_ordered, due_us, id)
        ) as lane
        cross join lateral (
            select o.ctid as place, {has_large_headers} as is_large
            from only {table} as o
            where o.ctid = any (array(
                    select o.place
                    from (
                        select d.ctid as place, d.id, d.topic, d.key
                        from only {table} as d
                        where d.topic = lane.topic
                            and d.state in ('pending', 'processing')
                            and (d.available_at, d.id) >= ({lane_start}, lane.id)
                            and d.available_at <= now()
                            and coalesce(d.lapses, 0)::bigint + case when d.state = 'processing' then 1 else 0 end <= $5
                            and (not $9 or {is_first_attempt})
                        order by d.available_at, d.id
                        limit $6
                    ) as o
                    where o.key is null
                        or case
                            -- If an ordered key has `turns`, they are from before its topic was
                            -- ordered.
                            when lane.is_ordered then (select o.id = l.head and l.turns = '{}' {from_key_row})
                            -- A retry gives up its slot. The lock reads the current row of the key, and
                            -- keeps it unchanged until this claim commits.
                            else (
                                select o.id = any (l.turns) and l.free_at <= now() and (l.failures < $7 or o.id = l.head)
                                {from_key_row}
                                for share skip locked
                            )
                        end
                    -- 64 more than the slots, since another relay may be claiming some of them.
                    limit lane.slots + case when lane.slots > 0 then 64 else 0 end
                ))
                and o.state not in ('held', 'delivered', 'dead')
                and o.available_at <= now()
                and coalesce(o.lapses, 0)::bigint + case when o.state = 'processing' then 1 else 0 end <= $5
                and {not_cancelled}
            order by o.available_at, o.id
            limit lane.slots
            for update skip locked
        ) as due
    ) as due
    where not due.is_large or due.large_so_far = 1
))
returning
    {claimed_columns},
    coalesce((select (select l.failures {from_key_row}) from (select m.topic, m.key) as o), 0)::bigint as key_failures,
    {blocks_key}
