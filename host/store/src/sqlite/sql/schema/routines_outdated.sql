-- Whether the trigger for endpoints is missing or has an earlier revision.
--   ?1 its name
--   ?2 this binary's revision
select not exists (
    select 1
    from main.sqlite_schema
    where name = ?1 collate nocase
        and cast(substr(sql, instr(sql, '/* outboxd revision ') + 20) as integer) >= ?2
)
