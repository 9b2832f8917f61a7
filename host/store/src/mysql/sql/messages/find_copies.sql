-- Finds the fan-out copies of some messages within a range of IDs.
--   ?1 IDs of the originals
--   ?2 and ?3 the lowest and highest ID
--   ?4 maximum number of messages to examine
select hex(m.id)
from (select s.id from {table} as s force index (primary) where s.id between ?2 and ?3 order by s.id limit ?4) as w
straight_join {table} as m force index (primary) on m.id = w.id
where {original_id} in (?1)
