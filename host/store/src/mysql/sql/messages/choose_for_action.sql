-- The selected messages that an action applies to: ?1 ids, ?2 the action's condition, ?3 order, ?4 most messages. It locks
-- nothing.
select id
from {table} force index (primary)
where id in (?1)
    and (?2)
order by ?3
limit ?4
