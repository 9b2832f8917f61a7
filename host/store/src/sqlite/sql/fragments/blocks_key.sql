-- Whether a later message of a claimed message's key waits.
exists (
    select 1
    from {table} as w
    where w.topic = {table_unqualified}.topic
        and w.key = {table_unqualified}.key
        and w.state in ('pending', 'held')
        and w.rowid > {table_unqualified}.rowid
) as blocks_key
