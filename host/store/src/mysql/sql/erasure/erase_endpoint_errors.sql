-- Removes the text of endpoints' last errors: ?1 endpoint IDs.
update {endpoints}
set last_error = '(erased)'
where id in (?1)
    and last_error is not null
