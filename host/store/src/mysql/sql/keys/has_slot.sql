-- Whether message m may start, beside its key k: ?1 whether the topic is ordered, ?2 failures in a row of a key's target
-- after which a single call tries it.
m.`key` is null or case
    -- Turns in an ordered topic are from before it was ordered.
    when ?1 then k.head = m.id and k.turns = '[]'
    else k.free_at <= utc_timestamp(6) and (k.failures < ?2 or k.head = m.id) and instr(k.turns, hex(m.id)) > 0
end
