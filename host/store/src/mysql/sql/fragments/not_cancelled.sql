-- Whether message m may be claimed: no cancellation in the control table is about it or its
-- ancestors (cancellations.rs). Producers delete messages that are waiting, so a first attempt
-- needs no lookup unless it is a copy or part of a series. A list of keys would make the server
-- read all cancellations of the topic, so each has its own lookup.
case
    when m.attempts = 0 and m.reason is null and instr(m.topic, '/') = 0 and (m.`key` is null or instr(m.headers, 'outboxd-series') = 0)
        then true
    else coalesce(
        (select 1 from {control} as c where c.topic = m.topic and c.`key` = {own_id}),
        (select 1 from {control} as c where c.topic = {original_topic} and c.`key` = {original_id}),
        (select 1 from {control} as c where c.topic = {via_topic} and c.`key` = {via_id}),
        if(instr(m.headers, 'outboxd-series') > 0, coalesce(
            (select 1 from {control} as c where c.topic = m.topic and c.`key` = {series_record}),
            (select 1 from {control} as c where c.topic = {original_topic} and c.`key` = {series_record})
        ), null),
        if(m.attempts > (m.state = 'processing'), coalesce(
            (select 1 from {control} as c where c.topic = m.topic and c.`key` = concat({own_id}, ' spared')),
            (select 1 from {control} as c where c.topic = {original_topic} and c.`key` = concat({original_id}, ' spared')),
            (select 1 from {control} as c where c.topic = {via_topic} and c.`key` = concat({via_id}, ' spared'))
        ), null)
    ) is null
end
