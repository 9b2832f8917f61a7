-- Leases due messages and returns them. Of those with large headers, it takes only the first.
--   ?1 lanes as JSON (topics with their free slots)
--   ?2 slots of the largest lane
--   ?3 lease in milliseconds
--   ?4 maximum payload size
--   ?5 maximum number of lease expiries
--   ?6 whether to take only first attempts
-- SQLite has no LATERAL, so a subquery returns the rowids of each lane as a JSON array.
with clock (now) as materialized (select {now}),
chosen (rowid, is_large) as materialized (
    select due.value, (select octet_length(o.headers) > {large_headers_bytes} from {table} as o where o.rowid = due.value)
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
                    and {fits_in_memory}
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
update {table} as m
{set_lease},
    lease_id = lower(hex(randomblob(16)))
where m.rowid in (
    select rowid from chosen where not is_large
    union all
    select * from (select rowid from chosen where is_large limit 1)
)
returning
    {claimed_columns}
