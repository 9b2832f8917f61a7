-- Deletes finished messages: ?1 IDs.
delete m
from {table} as m force index (primary)
where m.id in (?1)
    and m.state in ('delivered', 'dead')
