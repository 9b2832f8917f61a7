-- Deletes the replace keys of erased messages: ?1 IDs.
delete from {replacements} as r
where r.message_id in (select value from json_each(?1))
    and not exists (select 1 from {table} as m where m.id = r.message_id)
    and not exists (select 1 from {table} as m where m.id = r.spared_id)
