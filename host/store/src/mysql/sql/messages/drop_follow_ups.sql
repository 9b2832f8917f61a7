-- Deletes the follow-ups that dead letters have kept, so that their handlers are called again:
-- ?1 IDs.
update {table} force index (primary)
set history = {history_without_follow_ups}
where id in (?1)
    and state = 'dead'
