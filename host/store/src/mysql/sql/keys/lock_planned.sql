-- Locks the messages that a claim by key would write, and returns what may have changed since it
-- read them: ?1 IDs.
select id, seq, state, available_at <= utc_timestamp(6) as is_due
from {table} force index (primary)
where id in (?1)
for update skip locked
