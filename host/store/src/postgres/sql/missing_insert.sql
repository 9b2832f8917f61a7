-- Returns the statement that lets this role insert messages, and no row if it may.
select format('grant insert on %s to %I', {distributed_literal}::regclass, current_user)
where not has_any_column_privilege({distributed_literal}::regclass, 'insert')
