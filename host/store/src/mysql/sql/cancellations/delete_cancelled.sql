-- Locks cancelled messages that are neither in flight nor delivered, and returns them: ?1 ids.
select id
from {table} force index (primary)
where id in (?1)
    and state <> 'delivered'
    and (state <> 'processing' or available_at <= utc_timestamp(6))
for update skip locked
