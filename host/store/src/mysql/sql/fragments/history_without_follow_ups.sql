-- The history of a message without the follow-ups that its last entry has kept.
if(
    instr(history, '"unpublished"'),
    json_remove(history, concat('$[', greatest(json_length(history), 1) - 1, '].carryover.unpublished')),
    history
)
