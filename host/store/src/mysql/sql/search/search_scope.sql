-- The messages that a search examines, as ranges of the index "ended".
--   ?1 states
--   ?2 whether to ignore the time
--   ?3 and ?4 the start and end of the time range
(('pending' in (?1) or 'processing' in (?1)) and s.phase = 'live' and s.state in (?1) or 'held' in (?1) and s.phase = 'held')
    and (?2 or s.created_at >= ?3 and s.created_at < ?4)
or ('dead' in (?1) and s.phase = 'dead' or 'delivered' in (?1) and s.phase = 'delivered')
    and (?2 or s.ended_at >= ?3 and s.ended_at < ?4)
