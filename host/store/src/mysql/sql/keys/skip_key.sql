-- Unblocks key ?2 of topic ?1 if its head is message ?3, which is dead or deleted.
update {keys} as k
set k.head = null,
    k.free_at = greatest(k.free_at, utc_timestamp(6))
where k.topic = ?1
    and k.`key` = ?2
    and k.head = ?3
    and (select m.phase in ('live', 'held') from {table} as m where m.id = k.head) is not true
