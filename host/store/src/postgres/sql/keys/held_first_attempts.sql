-- Returns the held messages of some keys that have had no attempt yet.
--   $1 the ctids of the keys
--   $2 for each key, whether it needs its newest message as a probe instead of its oldest ones
--   $3 maximum number of messages per key
select asked.place, m.id::text as id, m.seq
from unnest($1::text[], $2::boolean[]) as asked (place, is_probe)
cross join lateral (select l.topic, l.key from {keys} as l where l.ctid = asked.place::tid limit 1) as k
cross join lateral (
    (
        select h.id, h.seq
        from {table} as h
        where h.topic = k.topic
            and h.key = k.key
            and h.state = 'held'
            and {is_first_attempt}
        order by h.seq, h.id
        limit case when asked.is_probe then 0 else $3 end
    )
    union all
    (
        select h.id, h.seq
        from {table} as h
        where h.topic = k.topic
            and h.key = k.key
            and h.state = 'held'
            and {is_first_attempt}
        order by h.seq desc, h.id desc
        limit case when asked.is_probe then 1 else 0 end
    )
) as m
