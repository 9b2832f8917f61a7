-- Deletes at most $2 replace keys that were last due more than $1 milliseconds ago and have no
-- unfinished message.
delete from {replacements} as r
where r.due_at < now() - $1 * interval '1 millisecond'
    and r.ctid = any (array(
        select old.ctid
        from {replacements} as old
        where old.due_at < now() - $1 * interval '1 millisecond'
            and not exists (select from {table} as m where m.id in (old.message_id, old.spared_id) and m.state <> 'delivered')
        limit $2
    ))
