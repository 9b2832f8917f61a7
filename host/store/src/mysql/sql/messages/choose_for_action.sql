-- Returns those of the selected messages that an operator's action applies to, without locking
-- them.
--   ?1 IDs
--   ?2 the action's condition
--   ?3 order
--   ?4 maximum number of messages
select id
from {table} force index (primary)
where id in (?1)
    and (?2)
order by ?3
limit ?4
