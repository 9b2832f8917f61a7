-- Unblocks key $2 of topic $1 if its head is message $3, which is dead or deleted, and notifies
-- idle relays. Returns a row if it did.
-- The head is locked first, in the same order as by a settle, and is read under the lock. Otherwise
-- a message that is being redriven would run at the same time as the next one.
with seen as materialized (
    select k.head from {keys} as k where k.topic = $1 and k.key = $2 and k.head = $3
),
ended as materialized (
    select m.id
    from {table} as m
    where m.id = (select seen.head from seen)
        and m.state not in ('pending', 'processing', 'held')
    for update
),
skipped as (
    update {keys} as k
    set head = null,
        free_at = greatest(k.free_at, now())
    where k.topic = $1
        and k.key = $2
        and k.head = (select seen.head from seen)
        and (
            k.head = (select ended.id from ended)
            or not exists (select from {table} as m where m.id = k.head)
        )
    returning k.key
)
select pg_notify({channel_literal}, '') from skipped
