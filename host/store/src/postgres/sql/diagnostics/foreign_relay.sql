-- Returns the address of a relay of another environment that is connected to this database. Unless
-- $1 is true, the connection's last query must have used this outbox, as far as this role can see.
select coalesce(host(a.client_addr), 'a local or hidden address')
from pg_stat_activity as a
where a.datname = current_database()
    and (a.application_name = 'outboxd' or a.application_name like 'outboxd (%')
    and a.application_name <> current_setting('application_name')
    and ($1 or a.state is null or strpos(a.query, {table_literal}) > 0 or strpos(a.query, {control_literal}) > 0)
limit 1
