-- Like claim.sql, for topics that are ordered or limited by key. A message with a key must have one
-- of the key's slots. Due messages without a slot are read and skipped until they are held.
--   ?1 lanes as JSON
--   ?2 slots of the largest lane
--   ?3 lease in milliseconds
--   ?4 maximum payload size
--   ?5 maximum number of lease expiries
--   ?6 due messages to read per lane
--   ?7 consecutive failures that open a key's circuit breaker
--   ?8 whether to take only first attempts
-- While a key's circuit breaker is open, only its head is claimed, as a probe.
with clock (now) as materialized (select {now}),
chosen (id, is_large) as materialized (
    select due.value, (select octet_length(o.headers) > {large_headers_bytes} from {table} as o where o.id = due.value)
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
                        and (o.available_at, o.id) >= (lane.value ->> 'due_ms', lane.value ->> 'id')
                        and o.available_at <= (select now from clock)
                        and o.lapses + (o.state = 'processing') <= ?5
                        and (not ?8 or {is_first_attempt})
                        and {fits_in_memory}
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
                                -- If an ordered key has `turns`, they are from before its topic was
                                -- ordered.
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
update {table} as m
{set_lease},
    lease_id = lower(hex(randomblob(16)))
where m.id in (
    select id from chosen where not is_large
    union all
    select * from (select id from chosen where is_large limit 1)
)
returning
    {claimed_columns},
    coalesce((select k.failures from {keys} as k where k.topic = {table_unqualified}.topic and k.key = {table_unqualified}.key), 0) as key_failures,
    {blocks_key}
