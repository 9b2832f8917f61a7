-- Leases due messages and returns them. Of those with large headers, it takes only the first.
--   $1 topics
--   $2 slots per topic
--   $3 lease in milliseconds
--   $4 maximum payload size
--   $5 maximum number of lease expiries
--   $6 whether to take only first attempts
--   $7 and $8 the due time and ID to start at
-- The array is an InitPlan, which runs once. Otherwise a plan could take more rows than there are
-- slots. The update finds its rows by ctid, which can't change while they are locked.
-- It uses now(), because with the volatile clock_timestamp() the scan would read every future
-- message of the topic.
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
                case
                    when exists (select from {control} as c where c.topic = asked.topic and c.key = '' and c.paused_at is not null) then 0
                    else asked.slots
                end as slots
            from unnest($1::text[], $2::bigint[], $7::bigint[], $8::uuid[]) as asked (topic, slots, due_us, id)
        ) as lane
        cross join lateral (
            select o.ctid as place, {has_large_headers} as is_large
            from only {table} as o
            where o.topic = lane.topic
                and o.state in ('pending', 'processing')
                and (o.available_at, o.id) >= ({lane_start}, lane.id)
                and o.available_at <= now()
                and coalesce(o.lapses, 0)::bigint + case when o.state = 'processing' then 1 else 0 end <= $5
                and (not $6 or {is_first_attempt})
                and {not_cancelled}
            order by o.available_at, o.id
            limit lane.slots
            for update skip locked
        ) as due
    ) as due
    where not due.is_large or due.large_so_far = 1
))
returning
    {claimed_columns}
