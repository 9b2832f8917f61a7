-- Deletes finished messages: ?1 IDs as JSON.
delete from {table}
where id in (select value from json_each(?1))
    and +state in ('delivered', 'dead')
