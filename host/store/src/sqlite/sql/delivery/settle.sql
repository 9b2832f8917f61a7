-- Writes the results of messages whose lease is still held: ?1 the results as JSON.
-- settle_delete.sql deletes the messages that are not kept.
update {table} as m
set state = s.value ->> 'state',
    available_at = case
        when s.value ->> 'state' = 'pending' then {now} + (s.value ->> 'after_ms')
        else m.available_at
    end,
    lease_id = null,
    lapses = 0,
    reason = s.value ->> 'reason',
    last_error = s.value ->> 'error',
    delivered_at = case when s.value ->> 'state' = 'delivered' then {now} end,
    dead_at = case when s.value ->> 'state' = 'dead' then {now} end,
    history = {next_history}
from json_each(?1) as s
where s.value ->> 'state' <> 'deleted'
    and m.id = s.value ->> 'id'
    and m.lease_id = s.value ->> 'lease_id'
    and m.state = 'processing'
