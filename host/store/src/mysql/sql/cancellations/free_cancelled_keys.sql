-- Frees the keys whose head was cancelled, unless a new message of the key has the same ID.
--   ?1 topics
--   ?2 IDs
update {keys} as k force index (primary)
set head = null,
    free_at = greatest(free_at, utc_timestamp(6))
where topic in (?1)
    and head in (?2)
    and (
        select 1
        from {table} as m force index (primary)
        where m.id = k.head and m.topic = k.topic and m.`key` = k.`key` and m.state <> 'delivered'
    ) is null
