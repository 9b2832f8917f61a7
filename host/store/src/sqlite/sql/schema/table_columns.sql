-- The names of the columns of table ?1.
select name
from pragma_table_info(?1)
