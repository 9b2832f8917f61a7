-- Removes the text of endpoints' last errors: ?1 endpoint IDs.
update {endpoints}
set last_error = '(erased)'
where id in (select value from json_each(?1))
    and last_error is not null
