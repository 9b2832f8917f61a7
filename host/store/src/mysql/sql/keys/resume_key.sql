-- Ends the pause of key ?2 of topic ?1, and makes a waiting message at its head due.
update {keys} as k
straight_join {table} as m force index (primary) on m.id = k.head
set m.available_at = utc_timestamp(6)
where k.topic = ?1
    and k.`key` = ?2
    and m.state = 'pending'
    and m.available_at > utc_timestamp(6);
update {keys}
set free_at = utc_timestamp(6)
where topic = ?1
    and `key` = ?2
    and free_at > utc_timestamp(6)
