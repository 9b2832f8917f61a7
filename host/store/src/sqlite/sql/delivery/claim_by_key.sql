-- Leases due messages of topics that are ordered or limited by key and returns them: ?1 lanes as JSON, ?2 slots of the
-- largest lane, ?3 lease in milliseconds, ?4 largest payload, ?5 most lost leases, ?6 due messages to look at per lane,
-- ?7 failures in a row of a key's target after which a single call tries it, ?8 whether to take only first attempts.
-- The statement is claim.sql, except that a message with a key must have its turn. Due messages without a turn are read
-- in vain until they are held.
with clock (now) as materialized (select {now})
update {table} as m
{set_lease},
    lease_id = lower(hex(randomblob(16)))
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
                        and (o.available_at, o.id) >= (lane.value ->> 'due_ms', lane.value ->> 'id')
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
    {claimed_columns},
    coalesce((select k.failures from {keys} as k where k.topic = {table_unqualified}.topic and k.key = {table_unqualified}.key), 0) as key_failures
