-- Whether message m is at or after a position in the queue.
--   ?1 due time in microseconds since the epoch
--   ?2 ID
m.available_at > timestamp '1970-01-01 00:00:00' + interval ?1 microsecond
    or m.available_at = timestamp '1970-01-01 00:00:00' + interval ?1 microsecond and m.id >= ?2
