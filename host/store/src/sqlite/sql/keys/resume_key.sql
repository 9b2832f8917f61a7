-- Ends the pause of key ?2 of topic ?1, and makes a waiting message at its head due.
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
