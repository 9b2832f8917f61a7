-- The history of message m with the entry of result s appended. A message that is held back
-- repeatedly keeps only one entry for that.
json_insert(
    case
        when m.reason = 'overload' and m.history ->> '$[#-1].carryover.held_back' and s.value ->> '$.entry.carryover.held_back'
            then json_remove(m.history, '$[#-1]')
        when json_array_length(m.history) < 20 then {history_without_follow_ups}
        else json_remove({history_without_follow_ups}, '$[0]')
    end,
    '$[#]',
    json_set(s.value -> 'entry', '$.at_ms', {now})
)
