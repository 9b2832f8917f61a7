-- The assignments that lease message m for ?3 milliseconds and count the attempt. The statement
-- that uses them adds the lease ID.
set state = 'processing',
    attempts = min(m.attempts, 2147483646) + 1,
    lapses = min(m.lapses, 2147483646) + (m.state = 'processing'),
    available_at = (select now from clock) + ?3,
    -- The reason tells an operator why the message runs again. It also tells the relay that the
    -- previous lease expired, since an update cannot return old values.
    reason = case when m.state = 'processing' then 'lapsed' else m.reason end,
    last_error = case when m.state = 'processing' then 'a lease was lost without a result' else m.last_error end
