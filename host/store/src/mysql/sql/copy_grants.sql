-- Copies one privilege from one procedure to another: ?1 their database (null: the connection's), ?2 the source's name,
-- ?3 the target's quoted name, ?4 the privilege in mysql.procs_priv, ?5 the same in a grant statement.
-- The server grants a procedure's creator the privileges to run and drop it by itself.
select coalesce(concat('grant ', ?5, ' on procedure ', ?3, ' to ', group_concat(quote(user), '@', quote(host))), 'do 0')
into @outboxd_grant
from mysql.procs_priv
where if(@@lower_case_table_names = 0, db = coalesce(?1, database()), lower(db) = lower(coalesce(?1, database())))
    and routine_name = ?2 and routine_type = 'PROCEDURE' and find_in_set(?4, proc_priv)
    and (?4 = 'Grant' or concat(user, '@', host) <> current_user());
prepare outboxd_grant from @outboxd_grant;
execute outboxd_grant
