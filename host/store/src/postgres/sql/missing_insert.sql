-- Returns the statement that lets this role insert messages, and no row if it may.
select format('grant insert on %s to %I', {table_literal}::regclass, current_user)
where not has_any_column_privilege({table_literal}::regclass, 'insert')
