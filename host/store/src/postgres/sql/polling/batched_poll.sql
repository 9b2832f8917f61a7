-- One outbox's part of the batched poll: whether a message or a key is due within $1 milliseconds,
-- or a cancellation is recorded. It must be true whenever due_topics.sql finds something.
-- Skipping from topic to topic would double the plan that a connection keeps for every outbox, so
-- it reads up to 1,000 rows instead. An outbox with more runs its own poll.
coalesce(
    (
        select true
        from (
            select available_at
            from only {table}
            where state in ('pending', 'processing')
            order by topic
            limit 1000
        ) as live
        having count(*) = 1000 or min(available_at) <= now() + $1 * interval '1 millisecond'
    ),
    (
        select true
        from (
            select free_at
            from {keys}
            where is_free
            order by topic
            limit 1000
        ) as free
        having count(*) = 1000 or min(free_at) <= now() + $1 * interval '1 millisecond'
    ),
    (
        select true
        from {control} as c
        where {is_cancellation}
        limit 1
    ),
    false
)
