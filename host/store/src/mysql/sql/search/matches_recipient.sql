-- Whether message m is about the event and for the recipient that a search asks for.
--   ?1 topics
--   ?2 keys
--   ?3 the states in which a copy matches by its event
--   ?4 a condition on its own topic
--   ?5 endpoints
-- A filter that is null matches everything.
(coalesce(?1) is null or m.topic in (?1) or m.state in (?3) and {original_topic} in (?1) and {original_id} is not null)
and (coalesce(?2) is null or m.`key` in (?2) or m.state in (?3) and {original_key} in (?2))
and (?4)
and (coalesce(?5) is null or m.`key` in (?5) and m.topic like '%/@endpoints')
