-- Replaces a dead letter's payload: ?1 ID, ?2 JSON.
update {table}
set payload = ?2
where id = ?1
    and state = 'dead'
