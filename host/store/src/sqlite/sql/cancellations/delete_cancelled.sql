-- Deletes cancelled messages that are neither in flight nor delivered: ?1 IDs.
delete from {table}
where id in (select value from json_each(?1))
    and state <> 'delivered'
    and (state <> 'processing' or available_at <= {now})
