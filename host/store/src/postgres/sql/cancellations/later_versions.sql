-- Lists the leased messages of the topics $1 that have an earlier version under a live lease.
-- The copies for all endpoints share a topic, and have their endpoint as their key.
-- No index has only the messages in flight, so this reads those that are due within $2 milliseconds.
select leased.id::text
from (
    select m.id, row_number() over (
        partition by m.topic, m.headers ->> 'outboxd-replace-key', case when m.topic like '%/@endpoints' then m.key end
        order by m.seq
    ) as version
    from {table} as m
    where m.topic = any ($1::text[])
        and m.state = 'processing'
        and m.available_at > now()
        and m.available_at <= now() + $2 * interval '1 millisecond'
        and m.headers ->> 'outboxd-replace-key' is not null
) as leased
where leased.version > 1
