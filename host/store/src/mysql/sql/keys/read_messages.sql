-- The columns of messages that decide which of them get their key's slots: ?1 IDs.
select `key`, hex(id) as id, seq, state, available_at <= utc_timestamp(6) as is_due, {is_first_attempt} as is_first
from {table} force index (primary)
where id in (?1)
