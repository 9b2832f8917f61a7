-- The history of message m with the entry of settlement s appended.
json_insert(
    case when json_array_length(m.history) < 20 then m.history else json_remove(m.history, '$[0]') end,
    '$[#]',
    json_set(s.value -> 'entry', '$.at_ms', {now})
)
