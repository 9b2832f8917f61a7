-- Leases message m for ?3 milliseconds, and counts the attempt. The statement adds the lease ID.
set state = 'processing',
    attempts = min(m.attempts, 2147483646) + 1,
    lapses = min(m.lapses, 2147483646) + (m.state = 'processing'),
    available_at = (select now from clock) + ?3,
    -- The reason tells an operator why the message runs again, and the relay that this claim took over a lost lease: an
    -- update cannot return old values.
    reason = case when m.state = 'processing' then 'lapsed' else m.reason end,
    last_error = case when m.state = 'processing' then 'a lease was lost without a result' else m.last_error end
