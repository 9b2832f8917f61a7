-- Whether a message matches a search: ?1 states, ?2 topics, ?3 keys, ?4 reasons, ?5 has_header.sql, ?6 contains.sql, ?7 end of the
-- id, ?8 only failed ones, ?9 only those due later. Null matches everything.
m.state in (?1)
and (coalesce(?2) is null or m.topic in (?2))
and (coalesce(?3) is null or m.`key` in (?3))
and (coalesce(?4) is null or m.reason in (?4))
and (?5)
and (?7 is null or right(lower(insert(insert(insert(insert(hex(m.id), 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-')), length(?7)) = ?7)
and (not ?8 or coalesce(m.reason <> 'discarded', m.state = 'dead'))
and (not ?9 or m.available_at > utc_timestamp(6))
and (?6)
