-- Whether message o may be claimed: no cancellation in the control table is about it or its
-- ancestors (cancellations.rs). Producers delete messages that are waiting, so a first attempt
-- needs no lookup unless it is a copy or part of a series.
case
    when o.attempts = 0 and o.reason is null and strpos(o.topic, '/') = 0 and (o.key is null or o.headers ->> 'outboxd-series' is null)
        then true
    -- This is evaluated once, and there usually is no cancellation at all.
    when (select 1 from {control} as c where c.topic > '' and c.key > '' order by c.topic, c.key limit 1) is null
        then true
    else (
        select 1
        from {control} as c
        where c.topic = any (
                case when o.topic like '%/@endpoints'
                    then array[o.topic::text, o.headers ->> 'outboxd-topic', left(o.topic, -10) || (o.headers ->> 'outboxd-topic')]
                    else array[o.topic::text, substr(o.topic, strpos(o.topic, '/') + 1)]
                end
            )
            and c.key = any (
                array[
                    o.id::text,
                    o.headers ->> 'outboxd-original',
                    o.headers ->> 'outboxd-via',
                    (o.headers ->> 'outboxd-series') || ' '
                        || case when o.topic like '%/@endpoints' then o.headers ->> 'outboxd-key' else o.key end || ' series'
                ] || case when o.attempts > case when o.state = 'processing' then 1 else 0 end then array[
                    o.id || ' spared', (o.headers ->> 'outboxd-original') || ' spared', (o.headers ->> 'outboxd-via') || ' spared'
                ] end
            )
        limit 1
    ) is null
end
