-- Messages as the rule for turns needs them: ?1 ids.
select `key`, hex(id) as id, seq, state, available_at <= utc_timestamp(6) as is_due, {is_first_attempt} as is_first
from {table} force index (primary)
where id in (?1)
