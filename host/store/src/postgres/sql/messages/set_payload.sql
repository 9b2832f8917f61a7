-- Replaces a dead letter's payload: $1 ID, $2 JSON.
update {table} as m
set payload = {new_payload},
    history = {history_without_follow_ups}
where id = $1
    and state = 'dead'
