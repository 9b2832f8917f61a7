-- Whether message m is at this position or behind it: ?1 microseconds since the epoch, ?2 ID.
m.available_at > timestamp '1970-01-01 00:00:00' + interval ?1 microsecond
    or m.available_at = timestamp '1970-01-01 00:00:00' + interval ?1 microsecond and m.id >= ?2
