-- The assignments that lease message m for $3 milliseconds and count the attempt. The statement
-- that uses them adds the lease ID.
set state = 'processing',
    attempts = least(coalesce(m.attempts, 0), 2147483646) + 1,
    lapses = least(coalesce(m.lapses, 0), 2147483646) + case when m.state = 'processing' then 1 else 0 end,
    available_at = now() + $3 * interval '1 millisecond',
    -- The reason tells an operator why the message runs again. It also tells the relay that the
    -- previous lease expired, since an update cannot return old values.
    reason = case when m.state = 'processing' then 'lapsed' else m.reason end,
    last_error = case when m.state = 'processing' then 'a lease was lost without a result' else m.last_error end
