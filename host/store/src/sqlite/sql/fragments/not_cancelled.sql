-- Whether message o may be claimed: no cancellation in the control table is about it or its
-- ancestors (cancellations.rs). Producers delete messages that are waiting, so a first attempt
-- needs no lookup unless it is a copy or part of a series.
case
    when not exists (select 1 from {control} as c where c.topic > '' and c.key <> '') or not json_valid(o.headers) then true
    when o.attempts = 0 and o.reason is null and instr(o.topic, '/') = 0 and instr(o.headers, 'outboxd-series') = 0 then true
    else not exists (
        select 1
        from {control} as c
        where c.topic in (
                o.topic,
                iif(o.topic glob '*/@endpoints', o.headers ->> '$."outboxd-topic"', substr(o.topic, instr(o.topic, '/') + 1)),
                iif(o.topic glob '*/@endpoints', substr(o.topic, 1, length(o.topic) - 10) || (o.headers ->> '$."outboxd-topic"'), null)
            )
            and c.key in (
                o.id,
                o.headers ->> '$."outboxd-original"',
                o.headers ->> '$."outboxd-via"',
                (o.headers ->> '$."outboxd-series"') || ' '
                    || iif(o.topic glob '*/@endpoints', o.headers ->> '$."outboxd-key"', o.key) || ' series',
                iif(o.attempts > (o.state = 'processing'), o.id || ' spared', null),
                iif(o.attempts > (o.state = 'processing'), (o.headers ->> '$."outboxd-original"') || ' spared', null),
                iif(o.attempts > (o.state = 'processing'), (o.headers ->> '$."outboxd-via"') || ' spared', null)
            )
    )
end
