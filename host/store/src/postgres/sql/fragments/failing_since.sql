-- When message m began to fail, in milliseconds since the epoch. The last entry of its history says
-- how long it had been failing by then. Null if a redrive or a replay followed that entry.
case when m.reason <> 'discarded' and m.history -> -1 ->> 'result' in ('retry', 'released') then
    (m.history -> -1 ->> 'at_ms')::bigint - coalesce((m.history -> -1 -> 'wait' ->> 'failing_ms')::bigint, 0)
end
