-- Unblocks key ?2 of topic ?1 if its head is message ?3, which is dead or deleted.
update {keys} as k
set head = null,
    free_at = max(k.free_at, {now})
where k.topic = ?1
    and k.key = ?2
    and k.head = ?3
    and not exists (select 1 from {table} as m where m.id = k.head and m.state in ('pending', 'processing', 'held'))
