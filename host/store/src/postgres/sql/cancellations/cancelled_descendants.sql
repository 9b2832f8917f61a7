-- Finds the copies and follow-ups that descend from cancelled messages.
--   $1 topics of the cancelled messages
--   $2 their IDs
--   $3 the keys of cancelled series of follow-ups
--   $4 the earliest time at which a dead copy died, in milliseconds since the epoch (null: no dead
--      copies)
select m.topic::text, m.id::text, m.is_dead, m.headers::text
from (
    select t.topic, c.id, c.headers, false as is_dead
    from {copy_topics}($1::text[] || '@endpoints'::text) as t (topic)
    cross join lateral (
        select l.id, l.headers from {table} as l where l.topic = t.topic and l.state in ('pending', 'processing')
        union all
        select h.id, h.headers from {table} as h where h.topic = t.topic and h.state = 'held'
    ) as c
    union all
    select d.topic, d.id, d.headers, true
    from {table} as d
    where d.state = 'dead'
        and d.dead_at >= to_timestamp($4::bigint / 1e3)
        and strpos(d.topic, '/') > 0
    union all
    select t.topic, s.id, s.headers, false
    from unnest($1::text[]) as t (topic)
    cross join lateral (
        select w.id, w.headers from {table} as w where w.topic = t.topic and w.key = any ($3::text[]) and w.state in ('pending', 'held')
        union all
        select p.id, p.headers
        from {table} as p
        where p.topic = t.topic and p.key = any ($3::text[]) and p.state = 'processing' and p.available_at <= {lease_horizon}
    ) as s
    where cardinality($3::text[]) > 0
) as m
where m.headers ->> 'outboxd-original' in (select unnest($2::text[]))
    or m.headers ->> 'outboxd-via' in (select unnest($2::text[]))
    or m.headers ->> 'outboxd-series' in (select unnest($2::text[]))
