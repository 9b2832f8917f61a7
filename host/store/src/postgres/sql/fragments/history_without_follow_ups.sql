-- The history of a message without the follow-ups that its last entry has kept.
(case
    when m.history #> '{-1,carryover,unpublished}' is null then m.history
    else m.history #- '{-1,carryover,unpublished}'
end)
