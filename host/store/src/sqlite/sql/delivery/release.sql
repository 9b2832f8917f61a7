-- Releases messages whose lease is still held: ?1 the results as JSON.
-- The attempt is not counted, and the number of lease expiries stays.
update {table} as m
set state = 'pending',
    attempts = max(m.attempts - 1, 0),
    available_at = {now} + (s.value ->> 'after_ms'),
    lease_id = null,
    reason = s.value ->> 'reason',
    last_error = s.value ->> 'error',
    history = {next_history}
from json_each(?1) as s
where m.id = s.value ->> 'id'
    and m.lease_id = s.value ->> 'lease_id'
    and m.state = 'processing'
