-- The history of a message without the follow-ups that its last entry has kept.
case
    when instr(history, '"unpublished"') and json_valid(history) then json_remove(history, '$[#-1].carryover.unpublished')
    else history
end
