-- Without the table of versions, this is not an outbox of outboxd.
lock table {table}, {versions} in access exclusive mode;

do $outboxd_body$
begin
    -- Either would hide messages from the check.
    if current_setting('transaction_isolation') <> 'read committed' or row_security_active({table_literal}) then
        raise exception 'remove the outbox at the isolation level read committed, as a role that sees all of its rows';
    end if;
    if exists (select from {table} where state is distinct from 'delivered') then
        raise exception '{undelivered_error}';
    end if;
end
$outboxd_body$;

