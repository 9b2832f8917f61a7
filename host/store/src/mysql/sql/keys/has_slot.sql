-- Whether message m may start, given the row k of its key.
--   ?1 whether the topic is ordered
--   ?2 consecutive failures that open a key's circuit breaker
-- While a key's circuit breaker is open, only its head may start, as a probe.
m.`key` is null or case
    -- If an ordered key has `turns`, they are from before its topic was ordered.
    when ?1 then k.head = m.id and k.turns = '[]'
    else k.free_at <= utc_timestamp(6) and (k.failures < ?2 or k.head = m.id) and instr(k.turns, hex(m.id)) > 0
end
