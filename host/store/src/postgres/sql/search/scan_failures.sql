-- The rows of scan.sql, each with its latest failure: $24 maximum number of characters of an error.
-- messages_with_last_attempt.sql would have to look up each of thousands of IDs again.
select
    e.id,
    e.place,
    e.matches,
    m.topic,
    m.state::text,
    coalesce(m.attempts, 0)::bigint,
    m.reason,
    left(m.last_error, $24::integer),
    m.entry ->> 'result',
    m.entry ->> 'http_status',
    m.entry ->> 'request',
    m.entry -> 'unanswered' = 'true'
from (
    {scan}
) as e
-- The offset makes the server decompress the history only once.
cross join lateral (
    select o.topic, o.state, o.attempts, o.reason, o.last_error, o.history -> -1 as entry
    from {table} as o
    where o.ctid = e.tid::tid
        and o.id is not distinct from e.id
    offset 0
) as m
order by e.id {direction}
