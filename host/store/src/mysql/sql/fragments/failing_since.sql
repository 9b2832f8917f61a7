-- When message m began to fail, in milliseconds since the epoch. The last entry of its history says
-- how long it had been failing by then. Null if a redrive or a replay followed that entry.
case when m.reason <> 'discarded' and json_unquote(json_extract({last_history_entry}, '$.result')) in ('retry', 'released') then
    cast(json_extract({last_history_entry}, '$.at_ms') as signed) - coalesce(cast(json_extract({last_history_entry}, '$.wait.failing_ms') as signed), 0)
end
