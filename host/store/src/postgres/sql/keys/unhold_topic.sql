-- Makes held messages pending in a topic that is no longer ordered or limited by key, and deletes
-- the keys that have none. Returns how many rows it changed.
--   $1 topic
--   $2 maximum number of messages and keys
-- It never waits for a lock, and leaves locked rows for the next call. A message that becomes
-- pending leaves the index that is read here, so no call reads it twice.
with chosen as materialized (
    select
        k.place,
        k.key,
        k.holds,
        (select s.holds from {keys} as s where s.topic = $1 and s.key = k.key) as holds_seen
    from (select l.ctid as place, l.key, l.holds from {keys} as l where l.topic = $1 order by l.key limit $2 for update skip locked) as k
),
waiting as materialized (
    select w.id, w.key
    from chosen
    cross join lateral (
        select o.id, o.key
        from {table} as o
        where o.topic = $1
            and o.key = chosen.key
            and o.state = 'held'
        order by o.seq, o.id
        limit $2
    ) as w
    limit $2
),
let_go as (
    update {table} as m
    set state = 'pending', available_at = greatest(m.available_at, now())
    where m.id = any (array(
        select o.id
        from {table} as o
        where o.id = any (array(select waiting.id from waiting))
            and o.state = 'held'
        for update skip locked
    ))
        and m.state = 'held'
    returning m.id
),
gone as (
    delete from {keys} as k
    where k.ctid = any (array(
        select c.place
        from chosen as c
        where c.holds = c.holds_seen
            -- At the limit, some held messages may not have been seen, so no key is deleted.
            and (select count(*) from waiting) < $2
            and c.key not in (select w.key from waiting as w)
    ))
    returning k.key
)
select (select count(*) from let_go) + (select count(*) from gone) as changed
