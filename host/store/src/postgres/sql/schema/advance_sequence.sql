-- Advances the sequence by $1, so that it is ahead of the table again. Unfinished messages that
-- were published since the sequence restarted are renumbered too, so that they follow the older
-- ones. A rollback doesn't undo `setval`, so it runs last.
with before as materialized (
    select nextval({seq_literal}) as given
),
renumbered as (
    update {table} as m
    set seq = m.seq + $1
    where (m.state in ('pending', 'processing') or m.state = 'held')
        and m.seq <= (select given from before)
        and m.created_at > (
            select max(o.created_at)
            from {table} as o
            where (o.state in ('pending', 'processing') or o.state = 'held') and o.seq > (select given from before)
        )
    returning m.id
)
select setval({seq_literal}, nextval({seq_literal}) + $1)
where (select count(*) from renumbered) >= 0
