-- The messages of a person's selection: ?1 index, ?2 condition of the selection, ?3 condition of the command, ?4 order,
-- ?5 most messages. It locks nothing.
select id
from {table} force index (?1)
where (?2)
    and (?3)
order by ?4
limit ?5
