-- Copies one privilege from one procedure to another.
--   ?1 their database (null: the connection's)
--   ?2 the source's name
--   ?3 the target's quoted name
--   ?4 the privilege in mysql.procs_priv
--   ?5 the same in a grant statement
-- MySQL stores names there as if their UTF-8 were Latin-1, so both spellings count. It grants a
-- procedure's creator the privileges to run and drop it by itself.
set @outboxd_db = coalesce(?1, database()), @outboxd_from = ?2;
set @outboxd_db = if(@@lower_case_table_names = 0, @outboxd_db, lower(@outboxd_db));
select coalesce(concat('grant ', ?5, ' on procedure ', ?3, ' to ', group_concat(quote(user), '@', quote(host))), 'do 0')
into @outboxd_grant
from mysql.procs_priv
where cast(@outboxd_db as binary) in (cast(db as binary), cast(convert(db using latin1) as binary))
    and cast(lower(@outboxd_from) as binary) in (
        cast(lower(routine_name) as binary),
        cast(lower(convert(cast(convert(routine_name using latin1) as binary) using utf8mb4)) as binary)
    )
    and routine_type = 'PROCEDURE' and find_in_set(?4, proc_priv)
    and (?4 = 'Grant' or concat(user, '@', host) <> current_user());
prepare outboxd_grant from @outboxd_grant;
execute outboxd_grant
