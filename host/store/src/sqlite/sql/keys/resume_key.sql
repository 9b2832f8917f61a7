-- Makes the message at the head of key ?2 of topic ?1 due if it waits, and ends the key's pause.
update {table} as m
set available_at = {now}
where m.id = (select k.head from {keys} as k where k.topic = ?1 and k.key = ?2)
    and m.state = 'pending'
    and m.available_at > {now};

update {keys} as k
set free_at = {now}
where k.topic = ?1
    and k.key = ?2
    and k.free_at > {now}
