-- Ends the pause of key $2 of topic $1, makes a waiting message at its head due, and notifies idle
-- relays. Returns a row if it changed anything.
-- The message is locked before the key, in the same order as by a settle. Otherwise the two could
-- deadlock.
with due as (
    update {table} as m
    set available_at = now()
    where m.id = (select k.head from {keys} as k where k.topic = $1 and k.key = $2)
        and m.state = 'pending'
        and m.available_at > now()
    returning m.id
),
rested as (
    update {keys} as k
    set free_at = now()
    where k.topic = $1
        and k.key = $2
        and k.free_at > now()
        and (select count(*) from due) >= 0
    returning k.key
)
select pg_notify({channel_literal}, '')
from (
    select key from rested
    union all
    select id::text from due
) as resumed
