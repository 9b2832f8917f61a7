-- Writes the slots and pauses of keys that are already locked: ?1 their rows.
insert into {keys} (topic, `key`, head, turns, free_at, failures, cause)
values ?1
on duplicate key update
    head = values(head),
    turns = values(turns),
    free_at = values(free_at),
    failures = values(failures),
    cause = values(cause)
