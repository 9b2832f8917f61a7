-- Returns held messages of some keys that have had no attempt yet.
--   $1 the ctids of the keys
--   $2 and $3 how many of the oldest and of the newest, for each key
select asked.number - 1 as number, {key_message_columns}
from unnest($1::text[], $2::bigint[], $3::bigint[]) with ordinality as asked (place, oldest, newest, number)
cross join lateral (select l.topic, l.key from {keys} as l where l.ctid = asked.place::tid limit 1) as k
cross join lateral (
    (
        select h.ctid, h.xmin, h.id, h.topic, h.key, h.headers, h.seq, h.state, h.available_at, h.attempts, h.lapses, h.reason, h.expires_at
        from only {table} as h
        where h.topic = k.topic
            and h.key = k.key
            and h.state = 'held'
            and {is_first_attempt}
        order by h.seq, h.id
        limit asked.oldest
    )
    union all
    (
        select h.ctid, h.xmin, h.id, h.topic, h.key, h.headers, h.seq, h.state, h.available_at, h.attempts, h.lapses, h.reason, h.expires_at
        from only {table} as h
        where h.topic = k.topic
            and h.key = k.key
            and h.state = 'held'
            and {is_first_attempt}
        order by h.seq desc, h.id desc
        limit asked.newest
    )
) as o
