-- Removes the text of endpoints' last errors: $1 endpoint IDs.
update {endpoints}
set last_error = '(erased)'
where id = any ($1::text[])
    and last_error is not null
