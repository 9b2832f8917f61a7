-- Whether a later message of the key of message m waits.
(
    select true
    from {table} as w
    where w.topic = m.topic
        and w.key = m.key
        and w.state in ('pending', 'held')
        and (w.seq, w.id) > (m.seq, m.id)
    order by w.seq, w.id
    limit 1
) is not null as blocks_key
