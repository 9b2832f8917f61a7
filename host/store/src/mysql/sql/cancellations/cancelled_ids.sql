-- Returns those of the messages ?1 that a producer has cancelled.
select hex(m.id)
from {table} as m force index (primary)
where m.id in (?1)
    and not ({not_cancelled})
