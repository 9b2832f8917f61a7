-- Deletes the follow-ups that dead letters have kept, so that their handlers are called again:
-- $1 IDs.
update {table} as m
set history = {history_without_follow_ups}
where m.id = any ($1::uuid[])
    and m.state = 'dead'
    and m.history <> {history_without_follow_ups}
