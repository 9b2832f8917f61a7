-- Replaces a dead letter's payload: $1 ID, $2 JSON.
update {table}
set payload = {new_payload}
where id = $1
    and state = 'dead'
