-- Pauses key ?2 of topic ?1 for ?3 milliseconds, and takes its slot from a head that is due but not
-- claimed.
insert into {keys} (topic, `key`, free_at)
values (?1, ?2, utc_timestamp(6) + interval ?3 * 1000 microsecond)
on duplicate key update free_at = greatest(free_at, values(free_at)), cause = null;
update {keys} as k
straight_join {table} as m force index (primary) on m.id = k.head
set k.head = null
where k.topic = ?1
    and k.`key` = ?2
    and m.state = 'pending'
    and m.available_at <= utc_timestamp(6)
