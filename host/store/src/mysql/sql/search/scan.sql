-- Searches a window of messages: the first ?1 of those in scope. Returns the ID, the position and
-- `matches` of each match. It also returns the window's last row and the row after it, which tell
-- the caller where to continue.
--   ?1 size of the window
--   ?2 that size plus one
--   ?3 maximum number of rows
--   ?4 index
--   ?5 search_scope.sql
--   ?6 and ?7 the lowest and highest ID
--   ?8 matches_search.sql
--   ?9 asc or desc
select p.id, cast(p.place as signed), (?8) is true
from (
    select w.id, row_number() over (order by w.id ?9) as place
    from (
        select s.id
        from {table} as s force index (?4)
        where s.id between ?6 and ?7
            and (?5)
        order by s.id ?9
        limit ?2
    ) as w
) as p
straight_join {table} as m force index (primary) on m.id = p.id
where p.place >= ?1 or (?8)
order by p.place
limit ?3
