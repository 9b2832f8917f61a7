-- Deletes at most ?2 replace keys that were last due more than ?1 milliseconds ago and have no
-- unfinished message.
delete from {replacements}
where (topic, replace_key) in (
    select r.topic, r.replace_key
    from {replacements} as r
    where r.due_at < {now} - ?1
        and not exists (select 1 from {table} as m where m.id in (r.message_id, r.spared_id) and m.state <> 'delivered')
    limit ?2
)
