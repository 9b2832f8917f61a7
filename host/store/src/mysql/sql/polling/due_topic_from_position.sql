-- The part of due_topics.sql for a topic that is read from a known position.
--   ?1 topic
--   ?2 is_from_position.sql
--   ?3 the time from which free keys are read, in microseconds since the epoch
-- It reads only until a second from now, because each claim leaves a dead index entry at the end of
-- its lease. The last row stands for anything that is due after that second.
union all
(
    select m.topic, m.available_at, m.id
    from {table} as m force index (due)
    where m.topic = ?1
        and m.phase = _binary 'live'
        and (?2)
        and m.available_at <= utc_timestamp(6) + interval 1 second
    order by m.topic, m.phase, m.available_at, m.id
    limit 1
)
union all
(
    select k.topic, k.free_at, null
    from {keys} as k force index (free)
    where k.topic = ?1
        and k.is_free = 1
        and k.free_at between timestamp '1970-01-01 00:00:00' + interval ?3 microsecond and utc_timestamp(6) + interval 1 second
    order by k.topic, k.is_free, k.free_at
    limit 1
)
union all
select cast(?1 as binary), utc_timestamp(6) + interval 1 second, null
